"""Each release of an endpoint has its own upload, secrets and packages, for as long as a job version names it."""

import os

import pytest

from orch.client import api
from orch.client.sync_client import Client
from orch.model.errors import BadRequest, Conflict, Forbidden
from orch.model.run_data import INPUT_KEY, variable_path
from orch.rundata.core.rules import UPLOAD_SECONDS
from orch.state.jobs import TRACKED_VERSIONS
from tests.history.conftest import world_of
from tests.serving.releases import Service
from tests.support.wait import wait_until

NOWHERE = {"Datacenters": ["nowhere"]}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with world_of(tmp_path_factory.mktemp("releases"), {"acl_enabled": "true"}, is_started=False) as made:
        yield made


@pytest.fixture
def service(world, tmp_path):
    made = Service(world, tmp_path)
    yield made
    made.purge()


def test_a_replica_gets_the_code_and_secrets_of_its_own_version(service):
    first = service.roll_out(service.upload("one"))
    broken = service.upload("two", "exit 1")
    service.submit(broken)
    wait_until(lambda: service.get("job/{}")["Meta"][INPUT_KEY] == first)
    assert service.log(service.allocs()[1]) == "two TWO\n"
    service.scale(2)
    wait_until(lambda: service.outputs() == ["one ONE\n"] * 2)

    token = (service.runner(service.live()[0]).folders.root / "main/secrets/nomad_token").read_text()
    replica = Client(service.world.address, token=token, namespace=service.namespace)
    assert replica.get(f"/v1/var/{variable_path(service.name, first)}").data["Items"] == {"KEY": "ONE"}
    with pytest.raises(Forbidden):
        replica.get(f"/v1/var/{variable_path(service.name, broken)}")

    service.scale(0)
    version = service.get("job/{}")["Version"]
    service.roll_out(service.upload("three"))
    wait_until(lambda: service.outputs() == ["three THREE\n"])
    service.put("job/{}/revert", {"JobID": service.name, "JobVersion": version})
    wait_until(lambda: service.outputs() == ["one ONE\n"])


def test_pruned_releases_go_but_a_submission_in_flight_stays(service):
    in_flight = service.upload("slow")
    releases = [service.upload(f"r{number}") for number in range(TRACKED_VERSIONS + 2)]
    for release in releases:
        service.submit(release, **NOWHERE)
    assert service.stored() == {in_flight, *releases[2:]}
    with pytest.raises(BadRequest, match=f"no upload for release {releases[0]}"):
        service.submit(releases[0], **NOWHERE)
    assert service.get("job/{}")["Meta"][INPUT_KEY] == releases[-1]
    service.purge()
    assert service.stored() == {in_flight}
    service.submit(in_flight, **NOWHERE)


def test_a_kept_version_keeps_its_release_until_its_allocations_are_collected(service):
    old = service.roll_out(service.upload("old"))
    service.scale(0)
    service.put("job/{}/stable", {"JobID": service.name, "JobVersion": 0, "Stable": False})
    service.put("job/{}/stable", {"JobID": service.name, "JobVersion": 1, "Stable": False})
    for number in range(TRACKED_VERSIONS):
        service.submit(service.upload(f"r{number}"), **NOWHERE)
    assert old not in {version["Meta"][INPUT_KEY] for version in service.get("job/{}/versions")["Versions"]}
    assert old in service.stored()
    wait_until(lambda: service.put("system/gc") or not service.allocs())
    assert old not in service.stored()


def test_an_unregistered_release_is_discarded_or_expires(service, world):
    def discard(release):
        api.delete_blobs(namespace=service.namespace, job=service.name, release=release).send(service.client)

    used = service.upload("used")
    discard(None)
    service.submit(used, **NOWHERE)
    abandoned = service.upload("abandoned")
    discard(service.upload("rejected"))
    with pytest.raises(Conflict):
        discard(used)
    world.do(world.parts.server.run_data.upkeep.round(UPLOAD_SECONDS // 2))
    assert service.stored() == {used, abandoned}
    world.do(world.parts.server.run_data.upkeep.round(UPLOAD_SECONDS))
    assert service.stored() == {used}


def test_releases_count_for_the_quota_and_go_with_the_namespace(service):
    for word in ("one", "two"):
        service.submit(service.upload(word), **NOWHERE)
    service.upload("abandoned")
    limit = service.get("usage/storage")[service.namespace] + 50_000
    service.put(f"namespace/{service.namespace}", {"Name": service.namespace, "Policy": {"MaxStoredBytes": limit}})
    with pytest.raises(BadRequest, match="max_stored_bytes"):
        service.upload("large", os.urandom(30_000).hex())
    service.client.delete(f"/v1/job/{service.name}", namespace=service.namespace)
    wait_until(lambda: service.get("job/{}")["Status"] == "dead")
    service.client.delete(f"/v1/namespace/{service.namespace}")
    assert service.stored() == set()
