"""The kinds of fault, and how they are drawn and injected."""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import permutations
from random import Random
from typing import Final, NamedTuple

import psutil

from benchmarks.campaign.data_faults import flip_bits, replace_server, restore_backup
from benchmarks.campaign.hosts import HOSTS, PEER_PORT, PROGRAMS, Hosts, until
from benchmarks.campaign.sick_faults import abort_disk, flood, hang_mount, slow_down_disk
from tests.support.network import run

NETWORK_KINDS: Final = ("isolate", "mute", "deaf", "split", "cut", "loss", "mute-peer")
SIGNAL_KINDS: Final = tuple(f"{how}-{what}" for how in ("stop", "kill") for what in (*PROGRAMS, "host", "all"))
DATA_FAULTS: Final = {"flip": flip_bits, "replace": replace_server, "restore": restore_backup}
DESTRUCTIVE_KINDS: Final = ("wipe", *DATA_FAULTS)
SICK_FAULTS: Final = {"flood": flood, "hung": hang_mount, "slow": slow_down_disk, "read-only": abort_disk}
QUARANTINING_KINDS: Final = ("read-only", "stall")
"""After any other kind, a quarantine is a false alarm, and fails the run."""
KINDS: Final = (*NETWORK_KINDS, *DESTRUCTIVE_KINDS, *SICK_FAULTS, "full", "stall", "takeover", *SIGNAL_KINDS)
TARGETS: Final = ("head", "leader", "both", "plain")
DURATIONS: Final = (5, 20, 45, 70)
MATCHES: Final = {
    "loss": ("-m", "statistic", "--mode", "random", "--probability", "0.2"),
    "mute-peer": ("-p", "tcp", "--sport", str(PEER_PORT)),
}
"""The network faults that drop only some packets."""


class Fault(NamedTuple):
    """One or more pairs of a kind and a target, which start and end together."""

    parts: tuple[tuple[str, str], ...]
    seconds: int

    @property
    def name(self) -> str:
        """The fault without its duration."""
        return ":".join("+".join(column) for column in zip(*self.parts, strict=True))

    @property
    def kinds(self) -> set[str]:
        """The kinds of all parts."""
        return {kind for kind, _ in self.parts}

    def __str__(self) -> str:
        return f"{self.name}:{self.seconds}"


def targets_of(kind: str, regions: int = 1) -> tuple[str, ...]:
    """The hosts on which a kind of fault can happen."""
    needs_first_region = kind in ("split", "mute-peer", *DESTRUCTIVE_KINDS, *SICK_FAULTS) or kind.endswith("-all")
    far = ("far",) if regions > 1 and not needs_first_region else ()
    if kind == "takeover":
        return ("head", "both")
    if kind.endswith("-gcs"):
        return ("head", "both", *far)
    return ("leader", "plain", *far) if kind == "cut" else (*TARGETS, *far)


def parse(text: str, regions: int = 1) -> Fault:
    """Read `KIND:TARGET:SECONDS`. Raises: ValueError."""
    fields = text.split(":")
    if len(fields) != 3 or not fields[2].isdecimal() or fields[0].count("+") != fields[1].count("+"):
        raise ValueError(f"{text!r} is not a fault: write KIND:TARGET:SECONDS, such as isolate:leader:20")
    parts = tuple(zip(fields[0].split("+"), fields[1].split("+"), strict=True))
    for kind, target in parts:
        if kind not in KINDS:
            raise ValueError(f"{text!r} has an unknown kind: choose from {', '.join(KINDS)}")
        if target not in (targets := targets_of(kind, regions)):
            raise ValueError(f"{text!r} has a wrong target: for {kind}, choose from {', '.join(targets)}")
    return Fault(parts, int(fields[2]))


def draw(
    count: int, seed: int, regions: int = 1, *, kinds: Sequence[str] = KINDS, durations: Sequence[int] = DURATIONS
) -> list[Fault]:
    """Random faults. No kind repeats before every kind has been drawn."""
    rng = Random(seed)
    drawn = [kind for _ in range(count // len(kinds) + 1) for kind in rng.sample(kinds, len(kinds))]
    return [Fault(((kind, rng.choice(targets_of(kind, regions))),), rng.choice(durations)) for kind in drawn[:count]]


def inject(hosts: Hosts, kind: str, host: str) -> Callable[[], object]:
    """Start a fault on a host, and return the function that ends the fault."""
    if kind in NETWORK_KINDS:
        for sender, receiver in _links(hosts, kind, host):
            rule = ("-s", hosts.net.address(sender), *MATCHES.get(kind, ()), "-j", "DROP")
            run(*hosts.net.inside(receiver), "iptables", "-A", "INPUT", *rule)
        return hosts.net.heal
    if kind in DATA_FAULTS:
        return DATA_FAULTS[kind](hosts, host)
    if kind in SICK_FAULTS:
        return SICK_FAULTS[kind](hosts, host)
    if kind == "full":
        return _fill_disk(hosts, host)
    if kind == "stall":
        hosts.freeze_disk(host)
        return lambda: hosts.thaw_disk(host)
    if kind == "wipe":
        inject(hosts, "stop-server", host)
        shutil.rmtree(hosts.disk(host) / f"server-{host}")
        return inject(hosts, "kill-server", host)
    if kind == "takeover":
        inject(hosts, "kill-gcs", host)
        if not (successors := until(lambda: set(hosts.heads()) - {host}, 60)):
            raise LookupError("no other host starts a Ray head")
        return inject(hosts, "isolate", min(successors))
    how, _, what = kind.partition("-")
    victims = HOSTS if what == "all" else (host,)
    if kind in ("kill-host", "kill-all"):
        for victim in victims:  # a host without power closes no connection
            hosts.net.isolate(victim)
        hosts.power_off(*victims)
        return lambda: (hosts.net.heal(), hosts.boot(*victims))
    processes = [one for victim in victims for one in hosts.processes(victim, what if what in PROGRAMS else "")]
    if not processes:
        raise LookupError(f"host {host} runs no {what}")
    _signal(processes, signal.SIGSTOP if how == "stop" else signal.SIGKILL)
    return lambda: _signal(processes, signal.SIGCONT)


def _links(hosts: Hosts, kind: str, host: str) -> list[tuple[str, str]]:
    """The pairs of a sender and a receiver that a network fault affects."""
    links, heads = list(permutations(hosts.net.hosts, 2)), hosts.heads()
    outgoing, incoming = [one for one in links if one[0] == host], [one for one in links if one[1] == host]
    to_head = [one for one in outgoing + incoming if set(one) & set(heads)]
    affected = {"split": links, "mute": outgoing, "mute-peer": outgoing, "deaf": incoming, "cut": to_head}
    return affected.get(kind, outgoing + incoming)


def _fill_disk(hosts: Hosts, host: str) -> Callable[[], object]:
    filler = hosts.disk(host) / "filler"
    with filler.open("wb") as file:
        for step in (64 << 20, 1 << 20, 4096):
            with suppress(OSError):
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
    return lambda: (hosts.disk(host) / filler.name).unlink(missing_ok=True)


def _signal(processes: Iterable[psutil.Process], number: int) -> None:
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            process.send_signal(number)
