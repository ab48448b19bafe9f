"""The record of an endpoint has its last replicas, also those that garbage collection has removed."""

from types import SimpleNamespace

from orch.model.allocs.alloc import FAILED
from orch.model.errors import DataLost
from orch.model.jobs.job_history import HistoryPiece, JobHistory
from orch.server.history import replicas
from tests.server.lone_replica import LoneReplica
from tests.server.lone_server import failing
from tests.support.virtual_cluster import job


class RecordedEndpoint(LoneReplica):
    """Also the store of pieces, which holds the last record."""

    def __init__(self):
        super().__init__()
        self.backend = SimpleNamespace(state=self.store.snapshot)
        self.stored = None
        self.serve(0)
        self.row = JobHistory(namespace="default", job_id="chat", job_index=self.job("chat").create_index)

    def serve(self, release):
        document = job("chat", gpus=1, Orch={"Endpoint": {"MinReplicas": 0}})
        document["TaskGroups"][0].update(Networks=[{"Mode": "host"}], Update={"Canary": 0})
        document["TaskGroups"][0]["Tasks"][0]["Env"] = {"RELEASE": str(release)}
        self.submit(document)

    async def record(self, _):
        return self.stored

    async def encode(self, record):
        self.stored = record
        return HistoryPiece(name="record", awaits_archive=True), b""

    async def save(self):
        """Whether a new record was needed."""
        addition = await replicas.endpoint_record(self, self.job("chat"), self.row)
        self.row = addition[0] if addition else self.row
        return addition is not None


async def test_the_record_changes_only_when_a_replica_or_the_endpoint_ends():
    world = RecordedEndpoint()
    assert not await world.save()
    world.serve(1)
    assert [await world.save(), await world.save()] == [True, False]
    world.ask("job.deregister", JobID="chat", Namespace="default")
    world.settle()
    assert [await world.save(), await world.save()] == [True, False]
    assert (world.row.outcome, world.row.record.awaits_archive) == ("stopped", False)


async def test_the_last_replicas_outlast_their_allocations(monkeypatch):
    monkeypatch.setattr(replicas, "KEPT_REPLICAS", 2)
    world, ended = RecordedEndpoint(), []
    for release in (1, 2, 3):
        ended += [alloc.id for alloc in world.live("chat")]
        world.serve(release)
        await world.save()
        world.collect()
    assert not world.state.alloc(ended[1])
    assert [alloc.id for alloc in world.stored.allocs] == ended[1:]
    assert world.row.record.allocs.split() == [alloc_id[: replicas.SHORT_ID] for alloc_id in ended[1:]]


async def test_a_replica_that_never_started_is_not_recorded():
    world = RecordedEndpoint()
    world.report(world.live("chat")[0], FAILED, started_at=0)
    assert not await world.save()


async def test_the_end_of_an_endpoint_without_a_live_replica_is_recorded():
    world = RecordedEndpoint()
    world.ask("job.scale", JobID="chat", Namespace="default", Group="g", Count=0)
    world.settle()
    assert await world.save()
    world.ask("job.deregister", JobID="chat", Namespace="default")
    world.settle()
    assert await world.save() and world.row.outcome == "stopped"


async def test_a_lost_record_is_replaced():
    world = RecordedEndpoint()
    world.serve(1)
    world.record = failing(DataLost("no copy"))
    assert await world.save() and len(world.stored.allocs) == 1


async def test_a_recorded_replica_keeps_its_job_version_after_the_state_has_dropped_both():
    world = RecordedEndpoint()
    for release in range(1, 9):
        world.serve(release)
        await world.save()
        world.collect()
    assert world.state.job_version("default", "chat", 0) is None
    versions = {one.version for one in (*world.stored.versions, *world.stored.kept_versions)}
    assert {alloc.job_version for alloc in world.stored.allocs} == set(range(8)) <= versions
