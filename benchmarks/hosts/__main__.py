"""What a region of thousands of hosts costs its servers and Ray's head, measured with hollow hosts.

    python -m benchmarks.hosts [--hosts 1000,3000,10000] [--regions 1,4] [--only CASE,...] [--picture hosts.svg]
    python -m benchmarks.hosts --only calibrate [--hosts 20]

The servers are real `orch agent` hosts. A hollow host is the real node agent and discovery client with a stub runtime,
and makes its own Ray calls. The hosts are split evenly among the regions. All cases of one size share a fleet:

    idle      `--idle-seconds` without tasks; with several sizes, also the growth of the CPU for each host
    busy      `--rate` allocations a second for `--seconds`, each with a log that the servers store
    dead      a host stops sending
    system    a system job, which keeps running through the later cases
    failover  the leader is killed
    gang      `--gang` members each download an upload of `--upload-mib`
    templates another system job, with a service template

One region has `--servers`. Each of several regions has `--federated-servers`: twelve idle servers already take a core.
`failover` and `gang` need followers there. The heaviest fleet runs first, so a machine that is too small fails early.

`--slow` divides the rate of `busy`. Heartbeats and failover always have their real pace. `calibrate` compares the calls
and bytes of hollow hosts with those of real hosts, by method.

These cases have default sizes of their own, and their modules say what is real and what is simulated:

    gcs              Ray's head with idle dedicated hosts, whose raylets are hollow (`raylets.py`)
    gcs-calibration  a hollow raylet's calls to Ray's head beside a real host's, by method
    head-loss        2,000 hosts with tasks lose the host of Ray's head (`head_loss.py`)
    head-move        2,000 hosts join a new head in waves (`head_move.py`)
    shared-ledger    Ray's head under `orch up`, with the ledger on 2,000 hosts of eight GPUs (`bring_up.py`)
    shared-plain     Ray's head under `orch up`, with 10,000 hosts and no ledger
    nomad            three idle Nomad servers with 10,000 fake nodes (`nomad_idle.py`)

Each figure is one JSON line, printed as soon as it is known. A failed case does not end the other cases. If
`cpu.all` is near the number of cores, the machine limited that case.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Final

from benchmarks.hosts import cases, head_loss
from benchmarks.hosts.calibration import calibrate
from benchmarks.hosts.curves import curves, growths
from benchmarks.hosts.fleet import HOSTS_PER_GENERATOR, Figures, Size, running_fleet
from benchmarks.hosts.region import MAX_GENERATORS, MAX_REGIONS, show_logs
from benchmarks.picture import draw
from benchmarks.support import add_only, argument_parser, note, report


def _imported_late(module: str, function: str) -> Callable[[argparse.Namespace], None]:
    """These modules import Ray, which would read its settings before the other cases have set them."""
    return lambda wanted: getattr(import_module(f"benchmarks.hosts.{module}"), function)(wanted)


STANDALONE: Final[Mapping[str, Callable[[argparse.Namespace], None]]] = {
    "calibrate": calibrate,
    "gcs": _imported_late("raylets", "measure_idle"),
    "gcs-calibration": _imported_late("raylets", "calibrate"),
    "head-loss": head_loss.measure,
    "head-move": _imported_late("head_move", "measure"),
    "shared-ledger": _imported_late("bring_up", "measure_ledger"),
    "shared-plain": _imported_late("bring_up", "measure_plain"),
    "nomad": _imported_late("nomad_idle", "measure"),
}
"""Cases that start a cluster of their own, and run only if `--only` names them.

`hosts` in their argument is the list from `--hosts`, or empty: each case has its own default sizes.
"""
DEFAULT_HOSTS: Final = (1000, 3000, 10_000)
SIZES: Final = {
    "seconds": 60,
    "servers": 3,
    "federated_servers": 1,
    "rate": 50,
    "slow": 1,
    "gang": 1000,
    "upload_mib": 64,
    "timeout": 900,
}


def sizes(text: str) -> list[int]:
    """The numbers in `--hosts` or `--regions`."""
    numbers = text.split(",")
    if not all(number.isdecimal() and int(number) > 0 for number in numbers):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of positive numbers, such as 1000,3000")
    return sorted({int(number) for number in numbers})


@contextmanager
def contained(name: str, failed: list[str]) -> Iterator[None]:
    """Show and record a failure, so that the other cases can still run."""
    try:
        yield
    except Exception:
        note(f"\n{name} failed:\n{traceback.format_exc()}")
        failed.append(name)


def measure(size: Size, wanted: argparse.Namespace, figures: Figures, failed: list[str]) -> None:
    """Run the selected cases on one fleet."""
    label = f"{size.hosts} hosts in {size.regions} region(s)"
    earlier = len(failed)
    with contained(label, failed), running_fleet(size, wanted, figures.setdefault(size, {})) as fleet:
        cases.join(fleet)
        for name, case in cases.CASES.items():
            if name not in wanted.only:
                continue
            if name in ("failover", "gang") and size.regions > 1 and fleet.servers < 3:
                note(f"{name} is left out with {label}: it needs --federated-servers 3")
                continue
            with contained(f"{name} with {label}", failed):
                case(fleet)
        if len(failed) > earlier:
            show_logs(fleet.regions[0].directory)


def parse_arguments() -> argparse.Namespace:
    """Exits with a message after bad arguments."""
    parser = argument_parser(__doc__, **SIZES)
    parser.add_argument("--hosts", type=sizes, default=[], help="numbers of hosts; default: 1000,3000,10000")
    parser.add_argument("--regions", type=sizes, default=[1, 4], help="numbers of regions; default: 1,4")
    parser.add_argument("--idle-seconds", type=int, default=0, help="for the case idle; default: as --seconds")
    parser.add_argument("--picture", type=Path, default=Path("hosts.svg"), help="for the curves; default: %(default)s")
    parser.add_argument("--nomad", default="", metavar="BINARY", help="for the case nomad")
    add_only(parser, (*cases.CASES, *STANDALONE), default=",".join(cases.CASES))
    wanted = parser.parse_args()
    for name in SIZES:
        if getattr(wanted, name) < 1:
            parser.error(f"--{name.replace('_', '-')} must be at least 1")
    if "nomad" in wanted.only and not shutil.which(wanted.nomad):
        parser.error("the case nomad needs --nomad with the path of Nomad's binary")
    for name in ("failover", "head-loss"):
        if name in wanted.only and wanted.servers < 3:
            parser.error(f"the case {name} needs --servers 3 or more: select other cases with --only")
    if cases.CASES.keys().isdisjoint(wanted.only):
        return wanted
    hosts = wanted.hosts or DEFAULT_HOSTS
    if wanted.regions[-1] > min(MAX_REGIONS, hosts[0] // 2):
        parser.error(f"--regions is limited to {MAX_REGIONS}, and each region needs two hosts")
    if hosts[-1] > wanted.regions[0] * MAX_GENERATORS * HOSTS_PER_GENERATOR:
        parser.error(f"--hosts is limited to {MAX_GENERATORS * HOSTS_PER_GENERATOR} in each region")
    if not wanted.picture.parent.is_dir():
        parser.error(f"--picture: {wanted.picture.parent} is not a directory")
    return wanted


def main() -> None:
    """Run the selected cases, and exit with an error if any case failed."""
    wanted = parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters stop with the benchmark
    figures: Figures = {}
    failed: list[str] = []
    if not cases.CASES.keys().isdisjoint(wanted.only):
        for regions in reversed(wanted.regions):
            for hosts in reversed(wanted.hosts or DEFAULT_HOSTS):
                measure(Size(hosts, regions), wanted, figures, failed)
                draw(wanted.picture, "orch with hollow hosts", curves(figures), "{:,.0f} hosts")
            for growth in growths(figures, regions):
                report(f"hosts.{growth.name}.growth", growth.factor, "times", hosts=growth.hosts, regions=regions)
    for name, case in STANDALONE.items():
        if name in wanted.only:
            with contained(name, failed):
                case(wanted)
    if failed:
        sys.exit(f"failed: {'; '.join(failed)}")


if __name__ == "__main__":
    main()
