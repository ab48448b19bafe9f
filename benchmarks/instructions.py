"""Instructions for one job, one allocation and one call of a map, counted with callgrind.

    python -m benchmarks.instructions [--release DIRECTORY] [--record]

Unlike times, the counts do not depend on the machine's load. Each is the difference between two sizes in one process,
divided by the difference of the sizes; `instruction_load.py` has the work.

    job          a mixed service job of one allocation, from its registration until the allocation runs
    allocation   each further allocation of such a job
    call         a trivial call with reuse=True: pickled, claimed, made, reported, logged, read and unpickled

Ray, HTTP, the kernel and real nodes are not counted. The counts depend on the Python, so `instructions.json` has a
baseline for each Python: the counts of release 0.5.0, and the last recorded counts. `--release` counts a checkout of
that release again, and `--record` writes the baseline. The exit status is 1 if a count is over 3 % above the
release's.
"""

from __future__ import annotations

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from benchmarks.support import argument_parser, note, report

THIS: Final = Path(__file__).resolve().parents[1]
LOAD: Final = "benchmarks/instruction_load.py"
"""Each checkout has its own copy, since the work reaches into internal modules."""
BASELINES: Final = Path(__file__).with_name("instructions.json")
PYTHON: Final = f"Python {platform.python_version()}, {platform.python_compiler()}, {platform.machine()}"
RELEASE: Final = "0.5.0"
TOLERANCE: Final = 0.03
RECORDED: Final = "recorded"

Counts = dict[str, int]


def run_load(checkout: Path, directory: Path, wrapper: list[str], *flags: str) -> list[tuple[str, int]]:
    """Run the work with the checkout's orch. Returns the kind and the size of each part."""
    environment = {
        "PATH": os.environ.get("PATH", os.defpath),
        "PYTHONPATH": str(checkout),
        "PYTHONHASHSEED": "0",
        "ORCH_CLOUD_METADATA_URL": "off",
    }
    command = [*wrapper, sys.executable, "-P", str(checkout / LOAD), *flags]  # with -P, `http.py` shadows nothing
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    printed = json.loads(done.stdout)
    assert Path(printed["package"]).is_relative_to(checkout), f"{printed['package']} is not in {checkout}"
    return [(kind, size) for kind, size in printed["sizes"]]


def count(checkout: Path) -> Counts:
    """The instructions for one unit of each kind."""
    with tempfile.TemporaryDirectory(prefix="orch-callgrind-") as name:
        directory = Path(name)
        callgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--dump-before=getpgrp", "--dump-line=no"]
        sizes = run_load(checkout, directory, [*callgrind, f"--callgrind-out-file={name}/out"], "--callgrind")
        dumps = sorted(directory.glob("out.*"), key=lambda path: int(path.suffix[1:]))
        totals = [int(re.findall(r"^totals: (\d+)", path.read_text(), re.MULTILINE)[0]) for path in dumps[1::2]]
    return per_unit(sizes, totals)


def per_unit(sizes: list[tuple[str, int]], totals: list[int]) -> Counts:
    """Each kind has a small part, and then a large part."""
    small: dict[str, tuple[int, int]] = {}
    counts = {}
    for (kind, size), total in zip(sizes, totals, strict=True):
        small_size, small_total = small.setdefault(kind, (size, total))
        if size > small_size:
            counts[kind] = (total - small_total) // (size - small_size)
    return counts


def main() -> None:
    """Count, compare and record."""
    parser = argument_parser(__doc__)
    parser.add_argument("--release", type=Path, metavar="DIRECTORY", help=f"a checkout of release {RELEASE}")
    parser.add_argument("--record", action="store_true", help=f"write the counts to {BASELINES.name}")
    options = parser.parse_args()
    if not (shutil.which("valgrind") and shutil.which("vgdb")):
        parser.error("valgrind is not installed: install the package valgrind, which has callgrind and vgdb")
    checkouts = [THIS]
    if options.release:
        if not (options.release / LOAD).is_file():
            parser.error(f"{options.release} is no checkout of orch: it has no {LOAD}")
        checkouts.append(options.release.resolve())
    baselines: dict[str, dict[str, Counts]] = json.loads(BASELINES.read_text())
    baseline = baselines.setdefault(PYTHON, {})
    if RELEASE not in baseline and not options.release:
        parser.error(f"there is no baseline for {PYTHON}: pass a checkout of {RELEASE} with --release")
    note("counting, which takes a minute or two")
    with ThreadPoolExecutor() as pool:
        counts, *of_release = pool.map(count, checkouts)
    if of_release:
        baseline[RELEASE] = of_release[0]
    for kind, instructions in counts.items():
        compared = {name: earlier[kind] for name, earlier in baseline.items()}
        report(f"instructions.{kind}", instructions, "instructions", python=PYTHON, **compared)
        changes = (f"{instructions / earlier - 1:+.1%} against {name}" for name, earlier in compared.items())
        note(f"{kind}: {instructions:,} ({', '.join(changes)})")
    if options.record:
        baseline[RECORDED] = counts
        BASELINES.write_text(json.dumps(baselines, indent=2, sort_keys=True) + "\n")
    if above := [kind for kind in counts if counts[kind] > baseline[RELEASE][kind] * (1 + TOLERANCE)]:
        sys.exit(f"over {TOLERANCE:.0%} more instructions than in release {RELEASE}: {', '.join(above)}")


if __name__ == "__main__":
    main()
