"""How far an upgrade has come, and whether the feature level may be raised."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from orch.core.state.snapshot import Snapshot
from orch.model.command import ClusterMetadata
from orch.model.errors import BadRequest, Conflict
from orch.model.jobs.job_history import FAKE_ATTRIBUTE
from orch.model.levels import FINALIZE, Member, Release, UpgradeStatus, reported_release
from orch.model.nodes.node import AGENT_ATTRIBUTE, READY, Node

SERVER: Final = "server"
NODE: Final = "node"
MAX_NAMED: Final = 10


def status_of(state: Snapshot, servers: Iterable[Member]) -> UpgradeStatus:
    """The status, given what the servers report."""
    nodes = [_member(node) for node in state.nodes() if FAKE_ATTRIBUTE not in node.attributes]
    nodes.sort(key=lambda member: member.host)
    return UpgradeStatus(level=state.level, members=(*servers, *nodes))


def _member(node: Node) -> Member:
    host = node.attributes.get(AGENT_ATTRIBUTE, node.name).removeprefix("node-")
    release = reported_release(node.attributes) or Release()
    return Member(role=NODE, id=node.id, host=host, release=release, is_up=node.status == READY)


def obstacle(status: UpgradeStatus) -> str:
    """What the operator must do before the level can be raised; empty if nothing."""
    if down := [member for member in status.members if member.role == SERVER and not member.is_up]:
        return (
            f"start the server on {_hosts(down)}, whose release is unknown while it is down, "
            "or remove that server with `orch operator raft remove-peer`"
        )
    newest = status.newest_level
    if older := [member for member in status.members if member.is_up and member.release.newest < newest]:
        version = max((member.release for member in status.members), key=lambda release: release.newest).version
        return f"upgrade {_hosts(older)} to orch {version}"
    return ""


def next_step(status: UpgradeStatus) -> str:
    """The operator's next step; empty if no upgrade is in progress."""
    if step := obstacle(status):
        return step
    if len(versions := sorted({member.release.version for member in status.members if member.is_up})) > 1:
        return f"bring all hosts to one version: they run orch {' and '.join(versions)}"
    if status.newest_level > status.level:
        return f"run `{FINALIZE}` to raise the level to {status.newest_level}; after that there is no way back"
    return ""


def finalize(status: UpgradeStatus, state: Snapshot) -> ClusterMetadata | None:
    """The command that raises the level; None if the level is the newest. Raises: Conflict."""
    if step := obstacle(status):
        raise Conflict(f"the feature level stays at {status.level}: first {step}")
    if status.newest_level == status.level:
        return None
    return ClusterMetadata(cluster_id=state.cluster_id, level=status.newest_level)


def first_raise(state: Snapshot, release: Release, servers: Iterable[Member]) -> ClusterMetadata:
    """The command that raises an outdated state to the oldest level of the leader's release.

    Raises: Conflict if a running server would stop at that command, after which its release could not come back.
    """
    if older := [server for server in servers if server.is_up and server.release.newest < release.oldest]:
        raise Conflict(
            f"the cluster is at feature level {state.level}, and orch {release.version} needs level {release.oldest}, "
            f"which the server on {_hosts(older)} does not support: upgrade all hosts together, or install the earlier "
            "version on this host again"
        )
    return ClusterMetadata(cluster_id=state.cluster_id, level=release.oldest)


def check_node(node: Node, state: Snapshot) -> None:
    """Raises: BadRequest if the node's release cannot run at the active level."""
    release = reported_release(node.attributes)
    level = state.level
    if release is None or not state.cluster_id:
        return
    if not release.supports(level):
        raise BadRequest(
            f"node {node.name} runs orch {release.version}, which supports feature level {release.levels}, but the "
            f"cluster is at level {level}: install the servers' version, which `orch operator upgrade status` shows"
        )


def _hosts(members: Sequence[Member]) -> str:
    """The hosts in the order of an upgrade: followers, the leader, then the other hosts."""
    ordered = sorted(members, key=lambda member: (member.role != SERVER, member.is_leader))
    hosts = list(dict.fromkeys(member.host or f"the host of server {member.id}" for member in ordered))
    more = f" and {len(hosts) - MAX_NAMED} more hosts" if len(hosts) > MAX_NAMED else ""
    return ", ".join(hosts[:MAX_NAMED]) + more
