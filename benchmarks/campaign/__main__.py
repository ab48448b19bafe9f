"""Runs three `orch agent` hosts under load, injects faults, and checks what the clients saw.

    python -m benchmarks.campaign isolate:leader:20 kill-gcs:head:5     these faults, in order
    python -m benchmarks.campaign --random 20 --seed 7                  faults drawn from a seed
    python -m benchmarks.campaign --random 20 --regions 2               with a fourth host as a second region
    python -m benchmarks.campaign --random 20 --dedicated               on dedicated hosts
    python -m benchmarks.campaign --random 20 --deletion-delay 5s       chunks leave the disks while puts need them
    python -m benchmarks.campaign --summarize DIRECTORY...              one table for earlier runs

A fault is KIND:TARGET:SECONDS, and kill-host+kill-server:head+plain:45 is two faults at once. TARGET is a host:
`leader` has only the Raft leader, `head` only Ray's head, `both` has both, and `plain` neither. `far` is
the second region's host, through which clients also use the first region.

    isolate, mute, deaf   drop the host's packets: all, outgoing, incoming
    cut                   drop the packets between the host and Ray's head
    split                 drop the packets between all hosts
    loss                  drop a fifth of the host's packets
    mute-peer             drop what the host's node sends to nodes that fetch run data from that node
    full, stall           fill the host's disk; make all writes to the disk wait
    slow, read-only       limit the disk to four writes a second; abort its file system, and then reboot
    hung                  ten tasks wait for a mount that never responds, and another task must run meanwhile
    flood                 1,000 connections write variables and list allocations
    wipe                  delete the server's data directory, and kill the server
    flip                  flip a bit in each chunk of run data on the host
    replace               remove the host's server from the peer set, and add a new server
    restore               save a backup, destroy a finished job with all its chunks, and restore the backup.
                          Needs --only-checkpoints, because a restore undoes the writes of the other clients
    takeover              kill Ray's head, and isolate the host that starts the next head
    stop-X, kill-X        pause or kill X: server, broker, scheduler, node, raylet, gcs, agent, host, or all hosts.
                          A killed host loses what it has not synced to its disk

The campaign needs Linux, root, runc, iptables, loop devices and Go. A seed fixes the faults, but not their timing. The
run's directory keeps the report, the history and the hosts' logs. The exit code is 1 if a check failed.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from random import Random
from typing import Final

import msgspec

from benchmarks.campaign.checkpoints import Checkpoints
from benchmarks.campaign.churn import Churn
from benchmarks.campaign.faults import DURATIONS, KINDS, Fault, draw, parse
from benchmarks.campaign.hosts import DELETION_DELAY, HOSTS, Hosts, running_hosts, until
from benchmarks.campaign.linearizability import build_checker, history_violations
from benchmarks.campaign.names import Names
from benchmarks.campaign.report import REPORT_FILE, Outcome, Report, render
from benchmarks.campaign.rounds import Load, cluster_problem, run_round
from benchmarks.campaign.variables import HISTORY_FILE, Variables
from benchmarks.campaign.workload import Workload
from orch.model.errors import OrchError

RECOVERY_SECONDS: Final = 240.0
TOOLS: Final = ("go", "ip", "iptables", "unshare", "nsenter", "losetup", "mkfs.ext4", "runc")


def say(text: object) -> None:
    """Print progress with its time."""
    print(time.strftime("%H:%M:%S"), text, flush=True)


def _clients(
    hosts: Hosts, variables: Variables, workload: Workload, seed: int, writers: int
) -> list[tuple[Callable[[], None], float]]:
    """Each client's step, and the pause between its steps."""
    clients = [(workload.dispatch, 4.0), (workload.keep_gangs, 3.0)]
    if hosts.has_far:
        clients += [(partial(variables.add_far, host), 0.5) for host in HOSTS]
    for host in hosts.net.hosts:
        clients += [(partial(variables.add, host), 0.06)] * writers
        clients.append((partial(variables.use_register, host, Random(f"{seed} {host}")), 0.3))
        clients.append((partial(variables.use_lock, host), 0.7))
    return clients


def _wait_until_whole(problem: Callable[[], str]) -> None:
    if not until(lambda: not problem(), RECOVERY_SECONDS):
        raise TimeoutError(f"the cluster did not start: {problem()}")


def _run_faults(hosts: Hosts, load: Load, faults: Sequence[Fault]) -> tuple[list[Outcome], list[str]]:
    """Stops at the first fault from which the cluster does not recover, so that the logs end with that fault."""
    outcomes: list[Outcome] = []
    for number, fault in enumerate(faults, 1):
        say(f"fault {number} of {len(faults)}: {fault}")
        try:
            outcomes.append(run_round(hosts, load, fault, timeout=RECOVERY_SECONDS))
        except (OrchError, LookupError, TimeoutError) as error:
            return outcomes, [f"cannot run {fault}: {error}"]
        say(outcomes[-1])
        if outcomes[-1].whole_after is None:
            return outcomes, [f"the cluster did not recover from {fault}: {outcomes[-1].last_problem}"]
    return outcomes, []


def run_campaign(
    root: Path,
    faults: Sequence[Fault],
    seed: int,
    regions: int = 1,
    writers: int = 1,
    *,
    only_checkpoints: bool = False,
    is_dedicated: bool = False,
    deletion_delay: str = DELETION_DELAY,
) -> Report:
    """One run, which keeps its files in `root`. That path must be short enough for Ray's sockets."""
    checker, done = build_checker(root), threading.Event()

    def repeat(step: Callable[[], None], pause: float) -> None:
        while not done.wait(pause):
            step()

    with running_hosts(root, regions, is_dedicated=is_dedicated, deletion_delay=deletion_delay) as hosts:
        variables, workload, churn = Variables(hosts, done), Workload(hosts), Churn(hosts, Random(seed))
        _wait_until_whole(partial(cluster_problem, hosts))
        workload.register()
        checkpoints = Checkpoints(hosts)
        checkpoints.register()
        names = Names(hosts, Random(seed))
        names.register()
        _wait_until_whole(lambda: workload.service_problem() or checkpoints.problem())
        load = Load(variables, workload, checkpoints, names, only_checkpoints)
        clients = [(checkpoints.download, 2.0)]
        audits = [checkpoints.audit]
        if only_checkpoints:  # these writes only measure the outages
            clients += [(partial(variables.add, host), 0.5) for host in HOSTS]
        else:
            clients += [*_clients(hosts, variables, workload, seed, writers), (churn.step, 3.0), (names.race, 2.0)]
            audits += [variables.audit, names.audit, workload.audit, churn.audit]
        with ThreadPoolExecutor(len(clients)) as threads:
            running = [threads.submit(repeat, *client) for client in clients]
            try:
                outcomes, violations = _run_faults(hosts, load, faults)
            finally:
                done.set()
        violations += [f"a client failed: {one.exception()!r}" for one in running if one.exception()]
        say("checking")
        counts: dict[str, int] = {}
        for audit in audits:  # the last audit collects garbage, which the others still read
            counted, wrong = audit()
            counts |= counted
            violations += wrong
    violations += hosts.tracebacks()
    if not only_checkpoints:
        violations += history_violations(checker, root / HISTORY_FILE)
    report = Report(seed, outcomes, counts, violations)
    (root / REPORT_FILE).write_bytes(msgspec.json.encode(report))
    return report


def _run_in_new_directory(faults: Sequence[Fault], options: argparse.Namespace) -> Report:
    if sys.platform != "linux" or os.geteuid() != 0:
        sys.exit("the campaign makes network namespaces and mounts disks: run it as root on Linux")
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"the campaign needs these programs on PATH: {', '.join(missing)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # so that the hosts are removed
    root = Path(tempfile.mkdtemp(prefix="campaign-", dir="/tmp"))
    root.chmod(0o755)
    say(f"starting the hosts in {root}")
    return run_campaign(
        root,
        faults,
        options.seed,
        options.regions,
        options.writers,
        only_checkpoints=options.only_checkpoints,
        is_dedicated=options.dedicated,
        deletion_delay=options.deletion_delay,
    )


def main() -> None:
    """Run a campaign or summarize earlier runs, and print the report."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.campaign", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("faults", nargs="*", metavar="FAULT")
    parser.add_argument("--random", type=int, default=0, metavar="COUNT", help="how many faults to draw")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, metavar="KIND", help="the kinds to draw")
    parser.add_argument("--seconds", nargs="+", type=int, default=DURATIONS, help="the durations to draw")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--regions", type=int, choices=(1, 2), default=1)
    parser.add_argument(
        "--writers", type=int, choices=range(1, 9), default=1, help="clients that add variables, per host"
    )
    parser.add_argument("--only-checkpoints", action="store_true", help="check only run data and the service")
    parser.add_argument("--dedicated", action="store_true", help="set ray.dedicated on all hosts")
    parser.add_argument("--deletion-delay", default=DELETION_DELAY, help="set run_data.deletion_delay")
    parser.add_argument("--summarize", nargs="+", type=Path, default=[], metavar="DIRECTORY")
    parser.add_argument("--by-kind", action="store_true", help="one row for all targets of a kind")
    options = parser.parse_args()
    kinds = options.kinds or [kind for kind in KINDS if kind != "restore" or options.only_checkpoints]
    try:
        faults = [parse(text, options.regions) for text in options.faults]
        faults += draw(options.random, options.seed, options.regions, kinds=kinds, durations=options.seconds)
        reports = [msgspec.json.decode((one / REPORT_FILE).read_bytes(), type=Report) for one in options.summarize]
    except (ValueError, OSError) as error:
        parser.error(str(error))
    if not faults and not reports:
        parser.error("name a fault, or pass --random or --summarize")
    if not options.only_checkpoints and any("restore" in fault.kinds for fault in faults):
        parser.error("a restore undoes the writes of the other clients: pass --only-checkpoints")
    if faults:
        reports.append(_run_in_new_directory(faults, options))
    print(render(reports, by_kind=options.by_kind))
    sys.exit(any(report.violations for report in reports))


if __name__ == "__main__":
    main()
