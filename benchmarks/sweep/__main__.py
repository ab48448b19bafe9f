"""Runs the selected sections, and prints the table."""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, chdir, closing
from pathlib import Path
from typing import Final, NamedTuple
from unittest.mock import patch

from benchmarks import sweep
from benchmarks.support import Processor, add_only, argument_parser, note
from benchmarks.sweep import commands, data, fleet, functions, network, runs, tasks
from benchmarks.sweep.bench import Bench
from benchmarks.sweep.rows import Result, Row, failure, line, measure, obstacle, table
from benchmarks.waits.systems import this_checkout
from tests.support.ports import refusing_address


class Section(NamedTuple):
    """Rows that share their clusters, and the programs that all of those rows need."""

    rows: Callable[[Bench], Iterator[Row]]
    needs: tuple[str, ...] = ()


NOMAD: Final = ("nomad",)
SECTIONS: Final = {
    "commands": Section(commands.commands, NOMAD),
    "files": Section(commands.files, NOMAD),
    "drivers": Section(tasks.drivers, NOMAD),
    "templates": Section(tasks.templates, NOMAD),
    "containers": Section(tasks.containers, ("docker", "dockerd", "containerd", "busybox")),
    "bulk": Section(network.bulk, ("curl",)),
    "logs": Section(network.logs, NOMAD),
    "endpoints": Section(network.endpoints, ("curl",)),
    "projects": Section(runs.projects, ("git",)),
    "runs": Section(runs.runs),
    "schedules": Section(runs.schedules, NOMAD),
    "entering": Section(runs.entering, ("git",)),
    "data": Section(data.data, ("rclone",)),
    "checkpoints": Section(data.checkpoints, ("rclone",)),
    "backups": Section(data.backups, ("tar",)),
    "calls": Section(functions.calls, ("git",)),
    "maps": Section(functions.maps),
    "executor": Section(functions.executor),
    "fleet": Section(fleet.fleet, NOMAD),
    "hosts": Section(fleet.hosts),
}


def results_of(
    name: str, wanted: re.Pattern[str], scale: float, turns: int, cpu_seconds: Callable[[], float]
) -> Iterator[Result]:
    """The rows of one section. If its set-up fails, one result stands for the rows that remain."""
    if reason := obstacle(SECTIONS[name].needs):
        yield Result(name, "all rows", remark=reason)
        return
    try:
        with patch.dict(os.environ), ExitStack() as stack:
            bench = Bench(stack, scale)
            os.environ.update(_environment(bench.directory()))
            stack.enter_context(chdir(bench.directory()))  # a function's upload is the working directory's project
            for row in stack.enter_context(closing(SECTIONS[name].rows(bench))):
                if wanted.search(f"{row.name}, {row.size}"):
                    yield measure(name, row, turns, cpu_seconds)
    except Exception as error:
        yield failure(Result(name, "the remaining rows"), error)


def _environment(home: Path) -> dict[str, str]:
    """Keep the user's caches, contexts and Consul out of the measurements, and find this checkout's programs first."""
    for name in [
        name for name in os.environ if name.startswith(("NOMAD_", "XDG_")) or name in ("ORCH_ADDR", "ORCH_TOKEN")
    ]:
        del os.environ[name]
    return {
        "HOME": str(home),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "ORCH_CONSUL_ADDR": refusing_address(),
        "CHECKPOINT_DISABLE": "1",
    }


def main() -> None:
    """Each row also goes to stderr as soon as it is measured."""
    parser = argument_parser(sweep.__doc__, runs=3)
    add_only(parser, SECTIONS)
    parser.add_argument(
        "--rows", type=re.compile, default="", metavar="REGEX", help='only rows whose "name, input" matches'
    )
    parser.add_argument("--scale", type=float, default=1.0, help="of the large inputs; default: %(default)s")
    options = parser.parse_args()
    if sys.platform != "linux" or os.geteuid() != 0:
        parser.error("run the sweep as root on Linux: it isolates tasks, and counts CPU time in a cgroup")
    this_checkout()
    results = []
    with closing(Processor()) as processor:
        for name in options.only:
            began = time.monotonic()
            for result in results_of(name, options.rows, options.scale, options.runs, processor.seconds):
                results.append(result)
                note(line(result))
            note(f"{name} took {time.monotonic() - began:.0f} s")
    print(table(results))
    sys.exit(any(result.has_failed for result in results))


if __name__ == "__main__":
    main()
