"""orch beside its peers and at a larger size: the table and the chart that open docs/reference/benchmarks.md.

    python -m benchmarks.comparison --nomad BINARY --peers VENV/bin/python [--runs 1] [--only dev,pip] > figures.jsonl
    python -m benchmarks.comparison --draw figures.jsonl    # the table and the chart of saved figures

Runs `mixed`, `functions`, `short_tasks`, `serving` and parts of `waits`, or those of `--only`, and passes their
figures on. The table goes to stderr, with the medians of the runs. Needs root. The peers' environment has `ray[serve]`,
`uvloop` and `hyperqueue`, on the same interpreter as this command. If a benchmark fails, the others still run, and the
exit code is 1.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from argparse import ArgumentParser, Namespace
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from benchmarks.picture import Bar, draw_ratios
from benchmarks.support import add_only, argument_parser, note

HEADING: Final = "orch's speed as a multiple of each peer's, on a logarithmic scale"
PEERS_OF_WAITS: Final = {"nomad": "Nomad", "uv": "uv and Python", "ray": "ray.init"}


class Row(NamedTuple):
    """A comparison. A figure is `NAME`, or `NAME:SYSTEM` if the figure names a system. orch's figures are added up.

    In the title, `{key}` stands for a value in the configuration of orch's figure.
    """

    title: str
    peer: str
    own_figures: tuple[str, ...]
    peer_figure: str
    is_time: bool = False


class Result(NamedTuple):
    """The values of a row."""

    row: Row
    own: float
    peer: float

    @property
    def speed(self) -> float:
        """orch's speed as a multiple of the peer's."""
        return self.peer / self.own if self.row.is_time else self.own / self.peer


def _beside_nomad(title: str, name: str, *, is_time: bool = False) -> Row:
    return Row(title, "Nomad", (f"{name}:orch",), f"{name}:nomad", is_time)


def _beside_proxy(unit: str, peer: str, process: str) -> Row:
    own = f"serving.{unit}.ingress", f"serving.{unit}.relay"
    what = "request, new connection" if unit == "connection" else unit
    return Row(f"CPU µs to proxy a {what}", peer, own, f"serving.{unit}.{process}", is_time=True)


def _wait(title: str, name: str, peer: str) -> Row:
    return Row(title, PEERS_OF_WAITS[peer], (f"waits.{name}:orch",), f"waits.{name}:{peer}", is_time=True)


def _list(what: str, name: str) -> Row:
    """A read with many finished jobs, beside the same read with few jobs."""
    many, few = f"waits.lists.{name}:orch", f"waits.lists.{name}.few:orch"
    return Row(f"ms for {what}, {{jobs:,}} jobs", "with 1,000 jobs", (many,), few, is_time=True)


class Benchmark(NamedTuple):
    """A module of `benchmarks` with its arguments, in which `{flag}` stands for a flag's value; and its rows."""

    command: str
    rows: tuple[Row, ...]


BENCHMARKS: Final = {
    "mixed": Benchmark(
        "mixed --runs=1 --servers=3 --only=single,mixed-100,mixed-5,mixed-1 --nomad={nomad}",
        (
            _beside_nomad("placements a second, jobs of 100", "mixed-100.placements"),
            _beside_nomad("placements a second, jobs of 5", "mixed-5.placements"),
            _beside_nomad("placements a second, jobs of 1", "mixed-1.placements"),
            _beside_nomad("ms to place one job", "single.submit_to_placed.p50", is_time=True),
        ),
    ),
    "functions": Benchmark(
        "functions reuse", (Row("Python calls a second", "ray.remote", ("reuse.orch",), "reuse.ray"),)
    ),
    "kept": Benchmark(
        "functions kept",
        (Row("ms for a call of a kept worker", "ray.remote", ("kept.orch.p50",), "kept.ray.p50", is_time=True),),
    ),
    "short_tasks": Benchmark(
        "short_tasks --runs=1 --tasks=5000 --only=array --hyperqueue={peers}",
        (Row("short commands a second", "HyperQueue", ("short_tasks.rate:array",), "short_tasks.rate:hyperqueue"),),
    ),
    "serving": Benchmark(
        "serving --turns=1 --seconds=2 --only=cost --serve-python={peers}",
        (
            _beside_proxy("request", "Ray Serve", "ray_serve"),
            _beside_proxy("connection", "Ray Serve", "ray_serve"),
            _beside_proxy("chunk", "Ray Serve", "ray_serve"),
            _beside_proxy("request", "HAProxy", "haproxy"),
            _beside_proxy("chunk", "HAProxy", "haproxy"),
        ),
    ),
    "dev": Benchmark("waits --only=dev --nomad={nomad}", (_wait("s from orch dev to a running job", "dev", "nomad"),)),
    "pip": Benchmark(
        "waits --only=pip",
        (
            _wait("s for a first run with pandas", "pip.first", "uv"),
            _wait("s for a second run with pandas", "pip.second", "uv"),
        ),
    ),
    "rollout": Benchmark(
        "waits --only=rollout --nomad={nomad}", (_wait("s for a rolling update of five", "rollout", "nomad"),)
    ),
    "lists": Benchmark(
        "waits --only=lists --jobs={jobs}",
        (
            *(_list(f"orch {name}", name) for name in ("status", "overview", "top")),
            *(_list(f"the UI's {name}", name) for name in ("jobs", "allocations", "evaluations")),
        ),
    ),
    "idle": Benchmark("waits --only=idle", (_wait("% of a core for an idle orch dev", "idle", "ray"),)),
}
ROWS: Final = tuple(row for benchmark in BENCHMARKS.values() for row in benchmark.rows)


def results_of(lines: Iterable[str], rows: Iterable[Row] = ROWS) -> list[Result]:
    """The rows that have all their figures in the benchmarks' output."""
    runs: dict[str, list[float]] = defaultdict(list)
    configs = {}
    for figure in (json.loads(line) for line in lines if line.startswith("{")):
        system = figure["config"].get("system")
        name = f"{figure['name']}:{system}" if system else figure["name"]
        runs[name].append(figure["value"])
        configs[name] = figure["config"]
    results = []
    for row in rows:
        if runs.keys() >= {*row.own_figures, row.peer_figure}:
            titled = row._replace(title=row.title.format_map(configs[row.own_figures[0]]))
            own = sum(median(runs[name]) for name in row.own_figures)
            results.append(Result(titled, own, median(runs[row.peer_figure])))
    return results


def _rounded(value: float, digits: int) -> str:
    significant = float(f"{value:.{digits}g}")
    return f"{significant:,g}"


def table(results: Sequence[Result]) -> str:
    """The results in Markdown."""
    lines = ["| Measure | Peer | orch | The peer | orch's speed |", "|---|---|--:|--:|--:|"]
    for one in results:
        cells = one.row.title, one.row.peer, _rounded(one.own, 3), _rounded(one.peer, 3), f"{_rounded(one.speed, 2)}x"
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def bars(results: Sequence[Result]) -> list[Bar]:
    """The results for the chart."""
    return [Bar(one.row.title, one.speed, f"{_rounded(one.speed, 2)}x as fast as {one.row.peer}") for one in results]


def run(name: str, *arguments: str, into: list[str]) -> bool:
    """Run a benchmark, and print each line at once. Returns whether the benchmark succeeded."""
    command = [sys.executable, "-m", f"benchmarks.{name}", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            into.append(line)
    return process.returncode == 0


def check_peers(parser: ArgumentParser, wanted: Namespace) -> None:
    """Exit before the first benchmark if a peer that a selected benchmark needs cannot run."""
    needed = " ".join(BENCHMARKS[name].command for name in wanted.only)
    for flag, program in (("nomad", wanted.nomad), ("peers", wanted.peers)):
        if f"{{{flag}}}" in needed and shutil.which(program) is None:
            parser.error(f"--{flag}: {program} is not a program")
    if "{peers}" in needed:
        version = subprocess.check_output([wanted.peers, "-c", "import sys; print(sys.version)"], text=True).strip()
        if version != sys.version:
            parser.error(f"--peers is Python {version}: make that environment with this Python, {sys.version}")


def main() -> None:
    """Measure or read the figures, print the table, and draw the chart."""
    parser = argument_parser(__doc__, runs=1, jobs=100_000)
    add_only(parser, BENCHMARKS)
    parser.add_argument("--nomad", default="nomad", metavar="BINARY", help="default: %(default)s")
    parser.add_argument("--peers", default=sys.executable, metavar="PYTHON", help="default: this Python")
    parser.add_argument("--draw", type=Path, metavar="FIGURES", help="read an earlier output, and measure nothing")
    parser.add_argument("--picture", type=Path, default=Path("comparison.svg"), help="default: %(default)s")
    wanted = parser.parse_args()
    lines: list[str] = wanted.draw.read_text().splitlines() if wanted.draw else []
    problems = []
    if not wanted.draw:
        check_peers(parser, wanted)
        note(f"Python {sys.version}")
        for name in wanted.only * wanted.runs:
            command = [word.format_map(vars(wanted)) for word in BENCHMARKS[name].command.split()]
            if not run(*command, into=lines):
                problems.append(f"the benchmark {name} failed")
    rows = [row for name in wanted.only for row in BENCHMARKS[name].rows]
    if results := results_of(lines, rows):
        note(table(results))
        draw_ratios(wanted.picture, HEADING, bars(results))
    if len(results) < len(rows):
        problems.append(f"{len(rows) - len(results)} of the {len(rows)} rows have no figures")
    if problems:
        sys.exit("; ".join(problems))


if __name__ == "__main__":
    main()
