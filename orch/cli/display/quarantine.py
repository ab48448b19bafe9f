"""A node's quarantines and failing health checks, for `node status` and `status`."""

from __future__ import annotations

from collections.abc import Sequence

from orch.cli.command import Call
from orch.cli.display.render import short
from orch.model import responses


def faults_of(node: responses.Node | responses.NodeListStub) -> list[str]:
    """What is wrong with a node or its list stub. Each line continues a sentence that starts with the node."""
    quarantine = node.get("Quarantine") or ()
    lines = [
        f"{'has quarantined ' + one['DeviceID'] if one['DeviceID'] else 'is quarantined'}: "
        f"{one['Source']}: {one['Message']}"
        for one in quarantine
    ]
    sources = {one["Source"] for one in quarantine}
    failing = sorted((node.get("FailingChecks") or {}).items())
    return lines + [
        f"fails health check {name}, but is not quarantined: {message}"
        for name, message in failing
        if f"health check {name}" not in sources
    ]


def summary_of(node: responses.NodeListStub) -> str:
    """The first fault of a node that has any."""
    first, *rest = faults_of(node)
    return f"node {node['Name']} {first}" + (f" (and {len(rest)} more)" if rest else "")


def show_list(call: Call, nodes: Sequence[responses.NodeListStub]) -> None:
    """Print a line for each faulty node."""
    if faulty := [node for node in nodes if faults_of(node)]:
        call.title("Quarantine")
        call.say("\n".join(map(summary_of, faulty)))


def show_node(call: Call, node: responses.Node) -> None:
    """Print a node's faults, and what to do next."""
    if lines := faults_of(node):
        call.title("Quarantine")
        call.say("\n".join(f"The node {line}" for line in lines))
        if node.get("Quarantine"):
            call.say(f"After the repair: {call.command_for('node eligibility -enable', short(node['ID']))}")
        else:
            call.say("Health checks quarantine at most a tenth of a pool, and never its last eligible node.")
