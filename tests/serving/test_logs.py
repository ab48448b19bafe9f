"""The logs of an endpoint's replicas outlive the replicas, their nodes and their allocations."""

import re

import pytest

import orch
from orch.core.state.workloads.job_history import saved_allocs
from orch.model.errors import Forbidden, NotFound
from tests.serving.releases import Service
from tests.support.disk import unmount_all
from tests.support.history import cli, short_rounds, world_of  # noqa: F401
from tests.support.wait import wait_until


@pytest.fixture
def service(tmp_path):
    (tmp_path / "archive").mkdir()
    options = {"acl_enabled": "true", "archive.url": str(tmp_path / "archive")}
    with world_of(tmp_path, options, is_started=False) as world:
        yield Service(world, tmp_path)
    unmount_all(tmp_path)


def serve_once(service, word):
    service.roll_out(service.upload(word))
    wait_until(lambda: service.outputs() == [f"{word} {word.upper()}\n"])
    [replica] = service.live()
    service.scale(0)
    return replica


def collect_allocations(service):
    wait_until(lambda: service.put("system/gc") or not service.allocs())


def printed(service, noun, name):
    return cli(service.world, noun, "logs", f"-namespace={service.namespace}", name)


def test_logs_outlive_the_directory_the_node_and_the_allocation(service):
    world = service.world
    replica = serve_once(service, "one")
    directory = service.runner(replica).folders.root
    wait_until(lambda: service.get("client/gc", node_id=replica["NodeID"]) or not directory.exists())
    world.do(world.start())  # only the spool has the logs now
    wait_until(lambda: saved_allocs(world.row(service.name)))

    world.parts.peers.remove("node-n1")
    world.do(world.parts.nodes.pop("n1").close())
    service.put(f"node/{replica['NodeID']}/purge")
    assert service.log(replica) == "one ONE\n"

    collect_allocations(service)
    assert service.get("job/{}")["Status"] == "running"
    assert printed(service, "alloc", replica["ID"][:8]) == "one ONE\n"
    stranger = world.client_with("stranger", 'namespace "default" { policy = "write" }')
    with pytest.raises(Forbidden):
        world.log(replica["ID"], client=stranger)
    with pytest.raises(NotFound):
        stranger.get(f"/v1/allocation/{replica['ID']}", history=True)
    row = world.row(service.name)
    assert not row.awaits_archive and not row.is_archived


@pytest.mark.slow
def test_only_the_last_replicas_stay_also_after_the_end_of_the_job(service, monkeypatch):
    monkeypatch.setattr("orch.server.history.replicas.KEPT_REPLICAS", 2)
    world = service.world
    world.do(world.start())
    for word in ("one", "two", "three"):
        serve_once(service, word)
        collect_allocations(service)
    assert len(world.row(service.name).logs) == 2
    prefix = r"main\[0\] main \(\w{8}\) \| "
    assert re.fullmatch(f"{prefix}two TWO\n{prefix}three THREE\n", printed(service, "job", service.name))
    handle = orch.JobHandle(service.client, service.name, service.namespace)
    assert list(handle.logs()) == ["two TWO", "three THREE"]

    service.client.delete(f"/v1/job/{service.name}", namespace=service.namespace)
    world.collect(service.name, service.namespace)
    assert service.stored() == set()
    assert list(handle.logs()) == ["two TWO", "three THREE"]
