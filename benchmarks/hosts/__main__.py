"""What a region of thousands of hosts costs its servers and Ray's head.

    python -m benchmarks.hosts [--only CASE,...] [--hosts 1000,3000,10000] [--seconds 60]

Each figure is one JSON line, printed as soon as it is known. A failed case does not end the other cases.
"""

from __future__ import annotations

import argparse
import signal
import sys
import traceback
from collections.abc import Callable, Mapping
from typing import Final

from benchmarks.support import add_only, argument_parser, note

STANDALONE: Final[Mapping[str, Callable[[argparse.Namespace], None]]] = {}
"""Cases that start a cluster of their own, and run only if `--only` names them.

`hosts` in their argument is the list from `--hosts`, or empty: each case has its own default sizes.
"""


def sizes(text: str) -> list[int]:
    """The numbers of hosts in `--hosts`."""
    numbers = text.split(",")
    if not all(number.isdecimal() and int(number) > 0 for number in numbers):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of positive numbers, such as 1000,3000")
    return sorted({int(number) for number in numbers})


def main() -> None:
    """Run the selected cases, and exit with an error if any case failed."""
    parser = argument_parser(__doc__, seconds=60)
    parser.add_argument("--hosts", type=sizes, default=[], help="numbers of hosts, with commas")
    add_only(parser, STANDALONE)
    wanted = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters stop with the benchmark
    failed = []
    for name in wanted.only:
        try:
            STANDALONE[name](wanted)
        except Exception:  # the other cases can still run
            note(traceback.format_exc())
            failed.append(name)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
