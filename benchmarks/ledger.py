"""What the ledger with Ray costs short tasks: the same bursts with `ray.ledger` on and off, in turns.

python -m benchmarks.ledger [--burst 400] [--turns 2]
"""

from __future__ import annotations

from benchmarks.support import Processor, argument_parser, report
from benchmarks.whole import burst
from tests.support.shared_host import shared_host


def main() -> None:
    """Print the best rate of each setting, and their ratio."""
    wanted = argument_parser(__doc__, burst=400, turns=2).parse_args()
    processor = Processor()
    best = {"true": 0.0, "false": 0.0}
    with shared_host(gpus=1) as host:
        host.ray.start("a")
        for setting in tuple(best) * wanted.turns:
            host.up("-option", f"ray.ledger={setting}")
            best[setting] = max(best[setting], burst(host.api, wanted.burst, processor))
    processor.close()
    report("ledger.on", best["true"], "tasks/s")
    report("ledger.off", best["false"], "tasks/s")
    report("ledger.ratio", best["true"] / best["false"], "")


if __name__ == "__main__":
    main()
