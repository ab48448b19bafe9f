"""Runs the selected measurements, with the systems in turns."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import waits
from benchmarks.support import add_only, argument_parser
from benchmarks.waits import measurements
from benchmarks.waits.lists import lists
from benchmarks.waits.systems import System, this_checkout

NAMES: Final = ("dev", "up", "pip", "rollout", "serve", "lists", "idle")
SYSTEMS: Final = ("orch", "peer")
BESIDE_NOMAD: Final = ("dev", "rollout")


def turns(name: str, own: System | None, nomad: System | None, jobs: int) -> list[Callable[[], None]]:
    """One measurement of orch, unless `own` is None, and then of the peer. Without `nomad`, no peer is measured."""
    measure: Callable[[System], None] = {
        "dev": measurements.first_job,
        "up": measurements.up,
        "pip": measurements.packages,
        "rollout": measurements.rollout,
        "serve": measurements.serve,
        "lists": partial(lists, jobs=jobs),
        "idle": measurements.idle,
    }[name]
    steps: list[Callable[[], None]] = [partial(measure, own)] if own else []
    if nomad is None:
        return steps
    peers = {"pip": measurements.packages_with_uv, "idle": measurements.idle_ray}
    peers |= dict.fromkeys(BESIDE_NOMAD, partial(measure, nomad))
    return [*steps, peers[name]] if name in peers else steps


def main() -> None:
    """Every other run takes the systems in reverse order."""
    parser = argument_parser(waits.__doc__, runs=1, jobs=100_000)
    add_only(parser, NAMES)
    parser.add_argument("--systems", default=",".join(SYSTEMS), help="default: %(default)s")
    parser.add_argument("--nomad", default="nomad", metavar="BINARY", help="default: %(default)s")
    wanted = parser.parse_args()
    systems, binary = wanted.systems.split(","), shutil.which(wanted.nomad) or ""
    if not set(systems) <= set(SYSTEMS):
        parser.error(f"--systems takes some of {','.join(SYSTEMS)}")
    if wanted.jobs < 2:
        parser.error("--jobs must be at least 2")
    if "peer" in systems and set(wanted.only) & set(BESIDE_NOMAD) and not binary:
        parser.error(f"--nomad: {wanted.nomad} is not a program; install Nomad, or pass --systems orch")
    nomad = System("nomad", str(Path(binary).absolute()), {"CHECKPOINT_DISABLE": "1"}) if "peer" in systems else None
    # Ray's workers import from the driver's directory, so in a checkout they would run that checkout's orch.
    with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as directory, contextlib.chdir(directory):
        own = this_checkout() if "orch" in systems else None
        for run in range(wanted.runs):
            for name in wanted.only:
                steps = turns(name, own, nomad, wanted.jobs)
                for step in reversed(steps) if run % 2 else steps:
                    step()


if __name__ == "__main__":
    main()
