"""What node agents and the leader ask of Ray's head, and what they leave there. Ray's calls are replaced."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from orch.actors import supervisor
from orch.actors.hosts import autoscaler, host_calls, host_watcher, ray_launcher
from orch.common.ledger import groups
from orch.core.ledger.layout import layout_of
from tests.ledger.ray_model import NODE, TOTALS
from tests.support.cluster import local_cluster, until


async def test_the_leader_ends_the_agent_of_a_host_that_is_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    actors = {"server-1", "node-here", "node-gone"}
    monkeypatch.setattr(supervisor, "actor_names", lambda: tuple(actors))
    monkeypatch.setattr(supervisor, "end_actor", actors.remove)
    monkeypatch.setattr(supervisor, "hosts", lambda: (supervisor.Host("orch_host_here", ""),))
    monkeypatch.setattr(host_watcher.HostWatcher, "_ensure_agent", visit := Mock())
    monkeypatch.setattr(host_watcher, "SWEEP_SECONDS", 0)
    monkeypatch.setattr(ray_launcher, "HOST_POLL_SECONDS", 0.01)
    async with local_cluster(tmp_path, nodes=0) as cluster:
        watcher = host_watcher.HostWatcher(Mock(), cluster.server.names, cluster.server.state)
        cluster.server.spawn("hosts", partial(watcher.run, lambda: True))
        await until(lambda: visit.called)  # visits follow the sweep
    assert actors == {"server-1", "node-here"}


def test_the_groups_of_a_dead_node_are_removed_without_a_listing(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = {name: {"NodeID": name, "Resources": TOTALS} for name in ("a", "b")}
    slots = layout_of(NODE, TOTALS, {}).slots()
    names = {groups.name_of(node, slot) for node in nodes for slot in slots}
    monkeypatch.setattr(groups, "alive_nodes", nodes.copy)
    monkeypatch.setattr(groups, "existing", listing := Mock(return_value=sorted(names)))
    monkeypatch.setattr(groups, "remove", names.discard)
    leader = autoscaler._RayCluster(Mock(), lambda: False)
    leader.refresh()
    listing.reset_mock()
    del nodes["b"]
    leader.refresh()
    assert names == {groups.name_of("a", slot) for slot in slots}
    leader.refresh()
    assert not listing.called


@pytest.mark.slow
def test_a_process_wraps_each_remote_function_once() -> None:
    """Ray exports each wrapper under a new key, and its head keeps the export."""
    assert host_calls._remote_call() is host_calls._remote_call()
    assert groups._accelerator_task() is groups._accelerator_task()
