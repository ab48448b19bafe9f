"""The time of one small run on an idle development cluster, for this checkout and in turns for another checkout.

    python -m benchmarks.warm_starts [--other DIRECTORY] [--turns 3] [--calls 15] [--scripts 5]

`call` is `f.submit(x).result()` in a program that has already made calls. `script` is the whole command `orch run` for
a script of one line, with its output in a pipe. Runs follow each other without a pause, and the first two of each kind
are not counted. Each turn starts `orch dev` from one checkout, with this Python, and takes the median of each kind.
The figures are the medians of the turns. Run as root, so that the tasks are isolated.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from benchmarks.clusters import NO_METADATA, started
from benchmarks.support import argument_parser, note, report
from tests.support.ports import free_port

THIS: Final = Path(__file__).resolve().parents[1]
ORCH: Final = (sys.executable, "-c", "from orch.cli.main import run; run()")
WARM_UP: Final = 2
TIMEOUT: Final = 120.0
CALLER: Final = """
import json, sys, time
import orch

@orch.function
def double(number):
    return 2 * number

seconds = []
for number in range(int(sys.argv[1])):
    began = time.perf_counter()
    result = double.submit(number).result(timeout=120)
    seconds.append(time.perf_counter() - began)
    assert result == 2 * number, result
print(json.dumps([orch.__file__, seconds]))
"""


def output_of(command: list[str], directory: Path, environment: Mapping[str, str]) -> str:
    """The stdout of a command that succeeds."""
    done = subprocess.run(
        command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, done.stderr.decode(errors="replace")
    return done.stdout.decode()


def time_calls(checkout: Path, directory: Path, environment: Mapping[str, str], calls: int) -> float:
    """The median seconds of a call."""
    output = output_of([sys.executable, "-c", CALLER, str(WARM_UP + calls)], directory, environment)
    package, seconds = json.loads(output)
    assert Path(package).is_relative_to(checkout), f"the caller has imported {package}, which is not in {checkout}"
    return float(statistics.median(seconds[WARM_UP:]))


def time_scripts(directory: Path, environment: Mapping[str, str], scripts: int) -> float:
    """The median seconds of `orch run`. Each script differs, so each run has something new to upload."""
    seconds = []
    for number in range(WARM_UP + scripts):
        (directory / "double.py").write_text(f"print(2 * {number})\n")
        began = time.perf_counter()
        output = output_of([*ORCH, "run", "double.py"], directory, environment)
        seconds.append(time.perf_counter() - began)
        assert output == f"{2 * number}\n", output
    return statistics.median(seconds[WARM_UP:])


def turn(checkout: Path, calls: int, scripts: int) -> dict[str, float]:
    """Both figures, on a new cluster of the checkout."""
    port = free_port()
    environment = {**os.environ, "PYTHONPATH": str(checkout), "ORCH_ADDR": f"http://127.0.0.1:{port}"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    with tempfile.TemporaryDirectory(prefix="orch-warm-") as name:
        directory = Path(name)
        os.chdir(directory)  # `python -c` and Ray's workers would import the orch of the current directory
        try:
            with started([*ORCH, "dev", f"-http-port={port}", NO_METADATA], "ready after", environment):
                return {
                    "call": time_calls(checkout, directory, environment, calls),
                    "script": time_scripts(directory, environment, scripts),
                }
        finally:
            os.chdir(THIS)


def main() -> None:
    """Measure the checkouts in turns, and compare them."""
    parser = argument_parser(__doc__, turns=3, calls=15, scripts=5)
    parser.add_argument("--other", type=Path, metavar="DIRECTORY", help="a checkout to compare with")
    options = parser.parse_args()
    checkouts = {"this": THIS}
    if options.other:
        if not (options.other / "orch/__init__.py").is_file():
            parser.error(f"{options.other} is no checkout of orch: it has no orch/__init__.py")
        checkouts["other"] = options.other.resolve()
    turns: dict[str, list[dict[str, float]]] = {side: [] for side in checkouts}
    for number in range(1, options.turns + 1):
        for side, checkout in checkouts.items():
            figures = turn(checkout, options.calls, options.scripts)
            turns[side].append(figures)
            note(f"turn {number}, {checkout}: call {figures['call']:.3f} s, script {figures['script']:.3f} s")
    config = {"python": sys.version.split()[0], "turns": options.turns}
    for kind in ("call", "script"):
        medians = {side: statistics.median(figures[kind] for figures in turns[side]) for side in checkouts}
        for side, seconds in medians.items():
            report(f"warm.{kind}.{side}", seconds * 1e3, "ms", **config)
        if "other" in medians:
            report(f"warm.{kind}.ratio", medians["this"] / medians["other"], "this/other", **config)


if __name__ == "__main__":
    main()
