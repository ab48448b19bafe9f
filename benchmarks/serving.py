"""Endpoints against their targets. Needs root and `scripts/setup.sh --lane serving`. Exits 1 if a target is missed.

cost     CPU time for a request, also on a new connection, and a chunk, beside Ray Serve's default proxy and HAProxy
wake     waking from zero on a secure cluster, beside the bare programs and Ray Serve
faults   requests and streams through an update, a scale-down, a drain, an election and the loss of Ray
memory   an ingress with sleeping endpoints and open streams
idle     a server's CPU time for sleeping endpoints
"""

from __future__ import annotations

import resource
import signal
import sys
from typing import Final

from benchmarks import serving_cost, serving_faults, serving_footprint, serving_wake
from benchmarks.support import add_only, argument_parser

SUBJECTS: Final = {
    "cost": serving_cost.measure,
    "wake": serving_wake.measure,
    "faults": serving_faults.measure,
    "memory": serving_footprint.measure_memory,
    "idle": serving_footprint.measure_idle,
}
"""Each function returns whether its targets are met."""


def main() -> None:
    parser = argument_parser(__doc__, turns=3, seconds=2, requests=10_000, endpoints=1000, streams=2000)
    parser.add_argument("--serve-python", default=sys.executable, help="a Python that has ray[serve]")
    add_only(parser, SUBJECTS)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the hosts are removed
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    if missed := [name for name in options.only if not SUBJECTS[name](options)]:
        sys.exit(f"missed a target: {', '.join(missed)}")


if __name__ == "__main__":
    main()
