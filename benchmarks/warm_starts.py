"""The time of one small run on an idle development cluster, for this checkout and in turns for another checkout.

    python -m benchmarks.warm_starts [--other DIRECTORY] [--turns 3] [--calls 15] [--scripts 5] [--pip torch]

`call` is `f.submit(x).result()` in a program that has already made calls. `script` is the whole command `orch run` for
a script of one line, with its output in a pipe. Runs follow each other without a pause, and the first two of each kind
are not counted. Each turn starts `orch dev` from one checkout, with this Python, and takes the median of each kind.
The figures are the medians of the turns. Run as root, so that the tasks are isolated.

`--pip PACKAGE` adds `packages`, which is `script` with that package in a cached environment. Each turn first installs
the package, which this Python must lack. The script finds the package, but does not import it.
"""

from __future__ import annotations

import importlib.util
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
TIMEOUT: Final = 900.0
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


def time_scripts(directory: Path, environment: Mapping[str, str], scripts: int, package: str = "") -> float:
    """The median seconds of `orch run`. Each script differs, so each run has something new to upload."""
    flags = [f"-pip={package}", "-memory=2GiB"] if package else []
    check = f"import importlib.util; assert importlib.util.find_spec({package!r})\n" if package else ""
    seconds = []
    for number in range(WARM_UP + scripts):
        (directory / "double.py").write_text(f"{check}print(2 * {number})\n")
        began = time.perf_counter()
        output = output_of([*ORCH, "run", *flags, "double.py"], directory, environment)
        seconds.append(time.perf_counter() - began)
        assert output == f"{2 * number}\n", output
    return statistics.median(seconds[WARM_UP:])


def turn(checkout: Path, calls: int, scripts: int, package: str) -> dict[str, float]:
    """The figures, on a new cluster of the checkout."""
    port = free_port()
    environment = {**os.environ, "PYTHONPATH": str(checkout), "ORCH_ADDR": f"http://127.0.0.1:{port}"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    with tempfile.TemporaryDirectory(prefix="orch-warm-") as name:
        directory = Path(name)
        os.chdir(directory)  # `python -c` and Ray's workers would import the orch of the current directory
        try:
            with started([*ORCH, "dev", f"-http-port={port}", NO_METADATA], "ready after", environment):
                figures = {
                    "call": time_calls(checkout, directory, environment, calls),
                    "script": time_scripts(directory, environment, scripts),
                }
                if package:
                    figures["packages"] = time_scripts(directory, environment, scripts, package)
                return figures
        finally:
            os.chdir(THIS)


def main() -> None:
    """Measure the checkouts in turns, and compare them."""
    parser = argument_parser(__doc__, turns=3, calls=15, scripts=5)
    parser.add_argument("--other", type=Path, metavar="DIRECTORY", help="a checkout to compare with")
    parser.add_argument("--pip", default="", metavar="PACKAGE", help="also time a run with this cached package")
    options = parser.parse_args()
    if options.pip and importlib.util.find_spec(options.pip):
        parser.error(f"this Python has {options.pip}, so the cached environment would be empty: use another Python")
    checkouts = {"this": THIS}
    if options.other:
        if not (options.other / "orch/__init__.py").is_file():
            parser.error(f"{options.other} is no checkout of orch: it has no orch/__init__.py")
        checkouts["other"] = options.other.resolve()
    turns: dict[str, list[dict[str, float]]] = {side: [] for side in checkouts}
    for number in range(1, options.turns + 1):
        for side, checkout in checkouts.items():
            figures = turn(checkout, options.calls, options.scripts, options.pip)
            turns[side].append(figures)
            times = ", ".join(f"{kind} {seconds:.3f} s" for kind, seconds in figures.items())
            note(f"turn {number}, {checkout}: {times}")
    config = {"python": sys.version.split()[0], "turns": options.turns}
    for kind in turns["this"][0]:
        medians = {side: statistics.median(figures[kind] for figures in turns[side]) for side in checkouts}
        for side, seconds in medians.items():
            report(f"warm.{kind}.{side}", seconds * 1e3, "ms", **config)
        if "other" in medians:
            report(f"warm.{kind}.ratio", medians["this"] / medians["other"], "this/other", **config)


if __name__ == "__main__":
    main()
