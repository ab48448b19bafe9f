"""Each release of an endpoint has its own upload, secrets and packages, for as long as a job version names it."""

import os

import pytest

import orch
from orch.core.run_data.rules import UPLOAD_SECONDS
from orch.core.state.workloads.jobs import TRACKED_VERSIONS
from orch.model.errors import BadRequest, Conflict, Forbidden
from orch.model.run_data.names import PACKAGES_PREFIX, variable_path
from orch.model.runs.kinds import has_result
from orch.model.runs.stalls import is_watched
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.task.environment import RELEASE_VARIABLE
from tests.serving.releases import Service
from tests.support import run_blocks
from tests.support.history import world_of
from tests.support.packages import launch, make_wheel, serving
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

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
    wait_until(lambda: run_blocks.release_in(service.get("job/{}")) == first)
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
    assert run_blocks.release_in(service.get("job/{}")) == releases[-1]
    service.purge()
    assert service.stored() == {in_flight}
    service.submit(in_flight, **NOWHERE)


def test_a_kept_version_keeps_its_release_until_its_allocations_are_collected(service):
    old = service.roll_out(service.upload("old"))
    service.world.do(service.world.parts.server.run_data.write(service.key, PACKAGES_PREFIX + old, b"kit==1"))
    service.scale(0)
    service.roll_out(service.upload("stable"))
    service.scale(0)
    for number in range(TRACKED_VERSIONS):
        service.submit(service.upload(f"r{number}"), **NOWHERE)
    assert old not in {run_blocks.release_in(version) for version in service.get("job/{}/versions")["Versions"]}
    assert old in service.stored()
    wait_until(lambda: service.put("system/gc") or all(alloc["JobVersion"] > 1 for alloc in service.allocs()))
    assert old not in service.stored() and PACKAGES_PREFIX + old not in service.records()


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


def test_a_sleeping_endpoint_and_its_stable_version_use_their_inputs(service, tmp_path):
    data = orch.Cluster(Client(service.world.address, token=service.world.token, namespace=service.namespace)).data
    for text in ("old", "new"):
        (tmp_path / "weights").write_text(text)
        data.put("model", tmp_path / "weights")
    service.roll_out(service.upload("one"), task={"Orch": {"Inputs": ["model@1:local/model"]}})
    service.scale(0)
    wait_until(lambda: service.put("system/gc") or not service.allocs())
    with pytest.raises(Conflict, match="in use by chat"):
        data.delete("model@1")
    service.submit(service.upload("two"), task={"Orch": {"Inputs": ["model@2:local/model"]}}, **NOWHERE)
    with pytest.raises(Conflict, match="in use by chat"):
        data.delete("model@1")


def test_an_endpoint_has_the_label_of_its_release_but_is_no_run(service, world):
    for word in ("one", "two"):
        service.submit(service.upload(word), **NOWHERE)
    assert [label["Command"] for label in service.get("runs/labels")] == ["serve two"]
    job = world.cluster.read(lambda state: state.job(*service.key))
    assert not has_result(job) and not is_watched(job)


POETRY = {
    "directory": ".",
    "is_package": False,
    "is_complete": False,
    "packages": [{"name": "app", "version": "", "marker": ""}],
    "constraints": [],
    "sources": {},
}


@pytest.mark.parametrize("plan", [{"pip": ["app"]}, {"project": "."}, {"pins": {"poetry": POETRY}}], ids=min)
def test_replicas_get_the_packages_that_the_first_replica_resolved(service, tmp_path, plan):
    """The launchers use a real replica's task API, each with the cache of another node."""
    first = service.roll_out(service.upload("one"))
    secrets = service.runner(service.live()[0]).folders.root / "main/secrets"

    def start(release, node, task, **variables):
        (tmp_path / task / "code").mkdir(parents=True, exist_ok=True)
        (tmp_path / task / "code/pyproject.toml").write_text('[project]\nname="p"\nversion="1"\ndependencies=["app"]')
        variables = {
            RELEASE_VARIABLE: release,
            "NOMAD_JOB_ID": service.name,
            "NOMAD_NAMESPACE": service.namespace,
            "NOMAD_SECRETS_DIR": secrets,
            "NOMAD_TOKEN": (secrets / "nomad_token").read_text(),
            "ORCH_PYTHON_CACHE": tmp_path / node,
            "UV_DEFAULT_INDEX": index,
            **variables,
        }
        process = launch({**plan, "command": ["kit"]}, tmp_path / task, variables)
        output, errors = process.communicate(timeout=120)
        assert process.returncode == 0, errors
        return output.strip(), "installing" in errors

    make_wheel(tmp_path / "index/app", "app", "1.0", needs=["kit"])
    make_wheel(tmp_path / "index/kit", "kit", "1.0")
    with serving(tmp_path / "index") as index:
        assert start(first, "n1", "a") == ("1.0", True)
        make_wheel(tmp_path / "index/kit", "kit", "2.0")
        assert start(service.upload("two"), "n2", "b") == ("2.0", True)
        assert start(first, "n2", "c") == ("1.0", True)
    assert start(first, "n1", "d") == ("1.0", False)
    assert start(first, "n2", "c", NOMAD_SECRETS_DIR=tmp_path) == ("1.0", False), "a restart needs no server"
    assert PACKAGES_PREFIX + first in service.records()
