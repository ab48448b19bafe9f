"""How large a cluster of `ray start` and `orch up` can be: four benchmarks, and one chart of their figures.

    python -m benchmarks.sizes [--only ledger,plain,regions,soak] [--percent 100] [--picture sizes.svg]
    python -m benchmarks.sizes --figures FILE        # only draw the saved output of earlier runs

    ledger   Ray's head with 2,000 shared hosts of eight GPUs and the ledger (`hosts/bring_up.py`)
    plain    Ray's head with 10,000 shared hosts without the ledger
    regions  placements on 130,000 fake nodes in four federated regions, and a job for all regions (`regions.py`)
    soak     50,000 jobs, 500,000 calls and 500,000 requests through one host (`soak.py`)

`--percent` scales these sizes. The full soak takes hours, and writes its gauges' curves beside the chart. A failed
benchmark does not end the others. In the chart, a bar to the right of 1x beats its target.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.picture import Bar, draw_ratios
from benchmarks.support import add_only, argument_parser

COMMANDS: Final[Mapping[str, tuple[str, Mapping[str, int]]]] = {
    "ledger": ("hosts --only shared-ledger", {"hosts": 2000}),
    "plain": ("hosts --only shared-plain", {"hosts": 10_000}),
    "regions": ("regions --regions 4 --only placement,multiregion", {"nodes": 32_500, "jobs": 200}),
    "soak": ("soak --runs 0", {"jobs": 50_000, "calls": 500_000, "requests": 500_000}),
}
"""Each benchmark with its flags, and the sizes that `--percent` scales."""


class Target(NamedTuple):
    """A bound for one figure. `title` is filled with the figure's configuration."""

    title: str
    bound: float
    is_upper: bool


TARGETS: Final = {
    "shared.ledger.cpu.gcs": Target("Ray's head, {hosts:,} hosts with the ledger", 1, is_upper=True),
    "shared.plain.cpu.gcs": Target("Ray's head, {hosts:,} hosts without", 1, is_upper=True),
    "placements": Target("placements, {regions} regions of {nodes_each:,} nodes", 2000, is_upper=False),
    "soak.level": Target("level gauges after {jobs:,} jobs", 100, is_upper=False),
}


def bars(lines: Iterable[str]) -> list[Bar]:
    """A bar for each target whose figure is in the benchmarks' output. Of several runs, the last counts."""
    figures = {figure["name"]: figure for figure in (json.loads(line) for line in lines if line.startswith("{"))}
    found = []
    for name, target in TARGETS.items():
        if (figure := figures.get(name)) and (value := figure["value"]):
            ratio = target.bound / value if target.is_upper else value / target.bound
            label = f"{value:,.{2 if value < 10 else 0}f} {figure['unit']}; target {target.bound:,}"
            found.append(Bar(target.title.format_map(figure["config"]), ratio, label))
    return found


def run(name: str, percent: int, picture: Path, failed: list[str]) -> Iterator[str]:
    """Run one benchmark, and pass its output on."""
    words, sizes = COMMANDS[name]
    command = [sys.executable, "-m", *f"benchmarks.{words}".split()]
    command += [f"--{flag}={max(size * percent // 100, 1)}" for flag, size in sizes.items()]
    if name == "soak":
        command.append(f"--picture={picture.with_stem(f'{picture.stem}-soak')}")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            yield line
    if process.returncode:
        failed.append(name)


def main() -> None:
    """Run the selected benchmarks, draw the chart, and exit with an error if any benchmark failed."""
    parser = argument_parser(__doc__, percent=100)
    add_only(parser, COMMANDS)
    parser.add_argument("--picture", type=Path, default=Path("sizes.svg"), help="default: %(default)s")
    parser.add_argument("--figures", type=Path, help="the saved output of earlier runs; nothing is run")
    wanted = parser.parse_args()
    if not wanted.picture.parent.is_dir():
        parser.error(f"--picture: {wanted.picture.parent} is not a directory")
    failed: list[str] = []
    if wanted.figures:
        lines = wanted.figures.read_text().splitlines()
    else:
        lines = [line for name in wanted.only for line in run(name, wanted.percent, wanted.picture, failed)]
    if found := bars(lines):
        draw_ratios(wanted.picture, "orch at its largest sizes, against its targets", found)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
