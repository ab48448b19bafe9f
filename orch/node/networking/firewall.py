"""The iptables rules of allocations. Each rule has its allocation's ID in a comment."""

from __future__ import annotations

import ipaddress
import re
import shlex
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.node.networking.cni import INTERFACE, PortMap

RULE_TIMEOUT: Final = 30
PROTOCOLS: Final = ("tcp", "udp")
OWNER: Final = re.compile(r"^-A .*--comment .*([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})", re.MULTILINE)

Rule = tuple[str, tuple[str, ...]]
"""A table, and a chain with the rule's arguments."""


def insert(rules: Sequence[Rule]) -> None:
    """Put rules first in their chains. Raises: OSError."""
    for table, rule in rules:
        _iptables(table, "-I", *rule)


def append(rules: Sequence[Rule]) -> None:
    """Put rules last in their chains. Raises: OSError."""
    for table, rule in rules:
        _iptables(table, "-A", *rule)


def close_namespace(open_ports: Sequence[int]) -> None:
    """Let this thread's network namespace admit only these ports, responses and ICMP. Raises: OSError.

    The rules belong to the namespace, so they survive a reload of the host's firewall. They replace its filter table
    in one step.
    """
    with suppress(FileNotFoundError):  # neighbours on the bridge would reach a link-local address
        Path(f"/proc/sys/net/ipv6/conf/{INTERFACE}/disable_ipv6").write_text("1")
    rules = [
        "-i lo -j ACCEPT",
        "-m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
        "-p icmp -j ACCEPT",
        *(f"-p {protocol} --dport {port} -j ACCEPT" for port in open_ports for protocol in PROTOCOLS),
        "-m conntrack --ctstate NEW -j REJECT",
        "-j DROP",  # a rejection of a stray packet could end a working connection
    ]
    lines = ["*filter", *(f"-A INPUT {rule}" for rule in rules), "COMMIT", ""]
    _run(["iptables-restore", "-w"], stdin="\n".join(lines))


def listing() -> str:
    """All NAT and filter rules, one on each line. Raises: OSError."""
    return _iptables("nat", "-S") + _iptables("filter", "-S")


def missing(rules: Sequence[Rule]) -> list[Rule]:
    """The rules that iptables does not confirm."""
    absent = []
    for table, rule in rules:
        try:
            _iptables(table, "-C", *rule)
        except OSError:
            absent.append((table, rule))
    return absent


def remove(alloc_id: str) -> None:
    """Delete an allocation's rules. Raises: OSError."""
    for table, rule in _rules_of(alloc_id):
        _iptables(table, "-D", *rule, check=False)


def count_by_allocation() -> Counter[str]:
    """The number of rules of each allocation, those of CNI plugins included. Raises: OSError."""
    return Counter(OWNER.findall(listing()))


def bridge_rules(alloc_id: str, address: str, ports: PortMap, subnet: ipaddress.IPv4Network) -> Iterator[Rule]:
    """Forward the host's ports, for remote and local clients, and masquerade outgoing traffic."""
    mark = ("-m", "comment", "--comment", f"orch {alloc_id}")
    yield "nat", ("POSTROUTING", "-s", f"{address}/32", "!", "-d", str(subnet), *mark, "-j", "MASQUERADE")
    for source in ("127.0.0.0/8", f"{address}/32"):
        yield "nat", ("POSTROUTING", "-s", source, "-d", f"{address}/32", *mark, "-j", "MASQUERADE")
    yield "filter", ("FORWARD", "-d", f"{address}/32", *mark, "-j", "ACCEPT")
    yield "filter", ("FORWARD", "-s", f"{address}/32", *mark, "-j", "ACCEPT")
    for host_ip, port, inside in ports.values():
        where = () if host_ip in ("", "0.0.0.0") else ("-d", f"{host_ip}/32")
        for protocol in PROTOCOLS:
            target = (
                "-p",
                protocol,
                "--dport",
                str(port),
                *mark,
                "-j",
                "DNAT",
                "--to-destination",
                f"{address}:{inside}",
            )
            yield "nat", ("PREROUTING", *where, "-m", "addrtype", "--dst-type", "LOCAL", *target)
            yield "nat", ("OUTPUT", *where, "-m", "addrtype", "--dst-type", "LOCAL", *target)


def _rules_of(alloc_id: str) -> list[Rule]:
    """The iptables rules tagged with the allocation's ID, as `iptables -S` lists them."""
    found = []
    for table in ("nat", "filter"):
        listed = _iptables(table, "-S", check=False)
        for line in listed.splitlines():
            if line.startswith("-A ") and f"orch {alloc_id}" in line:
                found.append((table, tuple(shlex.split(line)[1:])))
    return found


def _iptables(table: str, *arguments: str, check: bool = True) -> str:
    return _run(["iptables", "-w", "-t", table, *arguments], check=check)


def _run(command: Sequence[str], *, stdin: str = "", check: bool = True) -> str:
    try:
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=RULE_TIMEOUT, check=False)
    except subprocess.TimeoutExpired:
        raise OSError(
            f"{' '.join(command)} did not finish within {RULE_TIMEOUT} s; another process may hold the xtables lock"
        ) from None
    if check and done.returncode != 0:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout
