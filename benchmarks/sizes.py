"""How large a cluster of `ray start` and `orch up` can be: four benchmarks, and one chart of their figures.

    python -m benchmarks.sizes [--only ledger,plain,regions,soak] [--percent 25,100] [--picture sizes.svg]
    python -m benchmarks.sizes --figures FILE        # only draw the saved output of earlier runs

    ledger   Ray's head with 2,000 shared hosts of eight GPUs and the ledger (`hosts/bring_up.py`)
    plain    Ray's head with 10,000 shared hosts without the ledger
    regions  placements on 130,000 fake nodes in four federated regions, and a job for all regions (`regions.py`)
    soak     50,000 jobs, 500,000 calls and 500,000 requests through one host (`soak.py`)

Each benchmark runs at each `--percent` of these sizes. The soak runs only at the largest, because its rounds give its
curves. A failed benchmark does not end the others.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from benchmarks.picture import Curve, draw
from benchmarks.support import add_only, argument_parser


class Benchmark(NamedTuple):
    """A module with its flags, and the sizes that `--percent` scales."""

    words: str
    sizes: Mapping[str, int]


BENCHMARKS: Final = {
    "ledger": Benchmark("hosts --only shared-ledger --seconds 32", {"hosts": 2000}),
    "plain": Benchmark("hosts --only shared-plain --seconds 32", {"hosts": 10_000}),
    "regions": Benchmark("regions --regions 4 --only placement,multiregion", {"nodes": 32_500}),
    "soak": Benchmark("soak --runs 0", {"jobs": 50_000, "calls": 500_000, "requests": 500_000}),
}
HEAD: Final = "Ray's head, % of a core"


class Point(NamedTuple):
    """A figure's place in the chart."""

    title: str
    label: str
    percent: float
    value: float


def _point(figure: Mapping[str, Any]) -> Point | None:
    value, config = figure["value"], figure["config"]
    match figure["name"].split("."):
        case ["shared", mode, "cpu", "gcs"]:
            hosts = BENCHMARKS[mode].sizes["hosts"]
            label = f"{hosts:,} hosts {'with' if mode == 'ledger' else 'without'} the ledger"
            return Point(HEAD, label, 100 * config["hosts"] / hosts, 100 * value)
        case ["placements"]:
            nodes = BENCHMARKS["regions"].sizes["nodes"]
            label = f"{config['regions']} regions of {nodes:,} fake nodes"
            return Point("placements a second", label, 100 * config["nodes_each"] / nodes, value)
        case ["soak", "memory"]:
            return Point("the long load: private memory, MiB", config["of"], config["percent"], value)
        case ["soak", "descriptors"]:
            return Point("the long load: descriptors", config["of"], config["percent"], value)
        case ["soak", "disk"]:
            owner = "Ray" if config["of"].startswith("ray") else "orch"
            return Point("the long load: disk, MiB", owner, config["percent"], value)
    return None


def curves(lines: Iterable[str]) -> list[Curve]:
    """The curves of the benchmarks' output, over the percent of the full size. The sizes of directories add up."""
    values: dict[tuple[str, str], dict[float, float]] = {}
    figures = (json.loads(line) for line in lines if line.startswith("{"))
    for point in filter(None, map(_point, figures)):
        curve = values.setdefault((point.title, point.label), {})
        curve[point.percent] = curve.get(point.percent, 0) + point.value
    return [Curve(title, sorted(curve.items()), label) for (title, label), curve in values.items()]


def run(name: str, percent: int, failed: list[str]) -> Iterator[str]:
    """Run one benchmark, and pass its output on."""
    words, sizes = BENCHMARKS[name]
    command = [sys.executable, "-m", *f"benchmarks.{words}".split()]
    command += [f"--{flag}={max(size * percent // 100, 1)}" for flag, size in sizes.items()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            yield line
    if process.returncode:
        failed.append(f"{name} at {percent}%")


def percents(text: str) -> list[int]:
    """The value of `--percent`."""
    return sorted({int(word) for word in text.split(",")})


def main() -> None:
    """Run the selected benchmarks, draw the chart, and exit with an error if any benchmark failed."""
    parser = argument_parser(__doc__)
    add_only(parser, BENCHMARKS)
    parser.add_argument("--percent", type=percents, default="25,100", help="default: %(default)s")
    parser.add_argument("--picture", type=Path, default=Path("sizes.svg"), help="default: %(default)s")
    parser.add_argument("--figures", type=Path, help="the saved output of earlier runs, one of each; nothing is run")
    wanted = parser.parse_args()
    if not wanted.picture.parent.is_dir():
        parser.error(f"--picture: {wanted.picture.parent} is not a directory")
    failed: list[str] = []
    if wanted.figures:
        lines = wanted.figures.read_text().splitlines()
    else:
        lines = []
        for name in wanted.only:
            for percent in wanted.percent[-1:] if name == "soak" else wanted.percent:
                lines += run(name, percent, failed)
    if found := curves(lines):
        draw(wanted.picture, "orch at each share of its largest measured size", found, "{:.0f}%")
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
