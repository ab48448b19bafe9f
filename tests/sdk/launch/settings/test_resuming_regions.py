"""A run that resumes from a run in another region, on two federated regions."""

import asyncio
import threading

import pytest

import orch
from orch.model.errors import NotFound
from orch.model.run_data.generations import generation_id
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.regions import in_region, whereabouts
from orch.sdk.launch.settings.resuming import find_start
from tests.sdk.spaces import Space
from tests.support.history import batch
from tests.support.regions import FederatedRegions
from tests.support.store_world import StoreCluster
from tests.support.threaded_cluster import ThreadedCluster
from tests.support.wait import TIMEOUT, wait_until

SAVE = {"ckpt/state": "state"}


@pytest.fixture(scope="module")
def worlds(tmp_path_factory):
    """The regions `eu` and `us`. Only `us` has a node."""

    async def start():
        regions = FederatedRegions(tmp_path_factory.mktemp("regions"))
        await asyncio.gather(regions.start("eu"), regions.start("us", nodes=1))
        await regions.join("us", "eu")
        return regions

    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    regions = asyncio.run_coroutine_threadsafe(start(), loop).result(TIMEOUT)
    yield [StoreCluster(ThreadedCluster(regions[name].address, regions[name], loop)) for name in ("eu", "us")]
    asyncio.run_coroutine_threadsafe(regions.close(), loop).result(TIMEOUT)
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@pytest.fixture
def us(worlds, cache):
    return Space(worlds[1])


@pytest.fixture
def home(worlds, us):
    """A client of `eu`, which has the same namespace."""
    client = orch.Client(worlds[0].client.address, namespace=us.name)
    client.put(f"/v1/namespace/{us.name}", {"Name": us.name})
    return client


def resume(client, directory, **settings):
    """The run has no node, and so does not start."""
    return orch.run_command("true", cluster=orch.Cluster(client), working_dir=directory, datacenters=["no"], **settings)


def test_a_run_follows_an_overflowed_run_with_its_choice_its_outputs_and_its_advice(home, us, tmp_path):
    home.put("/v1/jobs", {"Job": batch("run", "true", Namespace=us.name, Orch={"Regions": ["us"]})})
    wait_until(lambda: whereabouts(home, "run", us.name).eval_id)
    earlier = orch.Cluster(home).job("run").wait("complete", 60)
    assert earlier.client.region == "us"
    attempt = {"attempt": earlier.allocations()[0]["CreateIndex"]}
    chosen = us.store({"out/model": "good"}, part=attempt)
    us.store({"out/model": "torn"}, part={**attempt, "origin": "failure", "suspicion": "the task failed"})
    with pytest.raises(NotFound, match="has stored only outputs"):
        find_start(home, us.key, ())
    place, *advice = find_start(home, us.key, ["local/code/out"])[1].note.splitlines()
    assert 'region "us"' in place and f"-generation {chosen}" in advice[-1]

    job = resume(home, tmp_path, resume="run", generation=chosen, outputs=["out"])
    assert job.client.region == "us"
    with us.world.node(job.id, us.name) as remote:
        assert generation_id(remote.describe().resume) == chosen


def test_a_handle_leads_to_its_region_unless_the_user_has_chosen_a_region(home, us, tmp_path):
    us.register(Datacenters=["no"])
    us.store(SAVE)
    earlier = JobHandle(in_region(home, "us"), "run")
    assert resume(home, tmp_path, resume=earlier).describe()["Region"] == "us"
    for client, given in ((in_region(home, "eu"), earlier), (home, "run")):
        with pytest.raises(NotFound, match=r"add -region us$"):
            resume(client, tmp_path, resume=given)


def test_a_namesake_in_another_region_is_no_advice_for_a_job_without_a_checkpoint(home, us):
    us.register(Datacenters=["no"])
    home.put("/v1/jobs", {"Job": batch("run", "true", Namespace=us.name)})
    with pytest.raises(NotFound, match="no stored checkpoint") as caught:
        find_start(home, us.key, ())
    assert "-region" not in str(caught.value)
