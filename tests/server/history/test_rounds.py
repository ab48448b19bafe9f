"""The leader's rounds at a new term, and when the store has lost data or cannot tell yet."""

import asyncio
import dataclasses
from types import SimpleNamespace

import pytest

from orch.core.run_data.manifest import Entry, FileRole, Manifest
from orch.core.state.workloads.job_history import histories, history_of_job
from orch.model.command import HistoryUpdate
from orch.model.errors import DataLost, DiskFull, Unavailable
from orch.model.jobs.job_history import HistoryPiece
from orch.model.runs.calls import OutcomePage
from orch.server.history import checkpoints
from orch.server.history import keeper as keeper_module
from orch.server.history.archived import ArchivedJob
from orch.server.history.keeper import HistoryKeeper
from orch.server.history.pieces import Pieces
from orch.server.history.uploads import Uploader
from tests.server.lone_server import add_history, failing, register
from tests.server.lone_server import server as server
from tests.support import run_blocks
from tests.support.asking import ask
from tests.support.cases import cases

RECORD = HistoryPiece(name="history-1-a", size=1)
ENDPOINT = {"kind": "service", "Orch": {"Endpoint": {"MinReplicas": 0, "MaxReplicas": 1}}}


class InTerm:
    """A replica in the term that the test sets."""

    def __init__(self, replica):
        self.replica, self.term = replica, 1
        self.core = SimpleNamespace(status=lambda: self)

    def __getattr__(self, name):
        return getattr(self.replica, name)


def has_record(server, name):
    row = history_of_job(server.state(), "default", name)
    return row is not None and row.record is not None


def doubt(server, monkeypatch, is_in_doubt):
    monkeypatch.setattr(type(server.run_data.copies.suspects), "is_in_doubt", is_in_doubt)


async def test_a_second_term_records_the_jobs_that_finished_under_another_leader(server):
    replica = InTerm(server.replica)
    keeper = HistoryKeeper(Pieces(dataclasses.replace(server.history.backend, replica=replica), {}))
    await keeper._round()
    await register(server, "train", status="complete")
    for replica.term, is_recorded in ((1, False), (3, True)):
        await keeper._round()
        assert has_record(server, "train") == is_recorded


async def test_a_service_has_a_record_only_if_it_was_an_endpoint(server):
    keeper = HistoryKeeper(server.history)
    server.observe(keeper.observe)
    await register(server, "former", status="complete", kind="service", Stop=True)
    await add_history(server, "former")
    await register(server, "plain", status="complete", kind="service", Stop=True)
    await keeper._round()
    assert (has_record(server, "former"), has_record(server, "plain")) == (True, False)


async def test_the_record_of_an_endpoint_is_tried_again(server, monkeypatch):
    keeper = HistoryKeeper(server.history)
    await register(server, "chat", status="complete", Stop=True, **ENDPOINT)
    with monkeypatch.context() as patch:
        patch.setattr(Pieces, "record", failing(Unavailable("the bucket does not respond")))
        await keeper._round()
    assert not has_record(server, "chat")
    await keeper._round()
    assert has_record(server, "chat")


@cases(
    "error, is_in_doubt, output_bytes",
    lost_chunks_cost_the_outputs=(DataLost("the reason"), False, 0),
    a_doubt_costs_nothing=(DataLost("the reason"), True, 100),
    a_full_disk_costs_the_outputs_also_in_doubt=(DiskFull("the reason"), True, 0),
)
async def test_outputs_that_cannot_be_kept_alone(server, monkeypatch, error, is_in_doubt, output_bytes):
    row = await add_history(server, "train", record=RECORD, output_bytes=100, checkpoint_bytes=90)
    monkeypatch.setattr(keeper_module, "drop_checkpoints", failing(error))
    doubt(server, monkeypatch, is_in_doubt)
    await HistoryKeeper(server.history)._evict(HistoryUpdate(evicted_checkpoints=(row.key,)))
    row = histories(server.state())[row.key]
    assert row.output_bytes == output_bytes
    assert ("could not be kept alone: the reason" in str(row.eviction)) == (not output_bytes)


async def test_a_checkpoint_that_was_kept_during_its_eviction_stays(server, monkeypatch):
    row = await add_history(server, "train", record=RECORD, output_bytes=100, checkpoint_bytes=90)
    await ask(server, "result.keep", {"Namespace": "default", "JobID": "train", "IsKept": True})
    monkeypatch.setattr(keeper_module, "drop_checkpoints", failing(AssertionError()))
    await HistoryKeeper(server.history)._evict(HistoryUpdate(evicted_checkpoints=(row.key, ("default", "purged", 1))))
    assert histories(server.state())[row.key].output_bytes == 100


@pytest.mark.parametrize("lost", ["final record", "outputs"])
async def test_lost_data_counts_as_archived_only_once_the_loss_is_certain(server, tmp_path, monkeypatch, lost):
    async def stored(*_):
        return b"record"

    monkeypatch.setattr(Pieces, "stored", stored if lost == "outputs" else failing(DataLost("no copy")))
    monkeypatch.setattr(ArchivedJob, "put_generations", failing(DataLost("no copy")))
    uploader = Uploader(Pieces(server.history.backend, {"archive.url": str(tmp_path / "archive")}))
    record = HistoryPiece(name="history-1-a", size=1, awaits_archive=True)
    key = (await add_history(server, "train", record=record, output_bytes=100 * (lost == "outputs"))).key
    for is_in_doubt in (True, False):
        doubt(server, monkeypatch, is_in_doubt)
        await uploader._round()
        row = histories(server.state())[key]
        assert (row.awaits_archive, lost in str(row.loss)) == (is_in_doubt, not is_in_doubt)


async def test_the_webhooks_to_warn_of_an_eviction_are_recorded(server, monkeypatch):
    await register(server, "train", status="complete", Orch={"Notify": ["ops"]})
    monkeypatch.setattr(HistoryKeeper, "_output_bytes", lambda *_: 100)
    row, _ = await HistoryKeeper(server.history)._record(("default", "train"))
    assert row.webhooks == ("ops",)


async def test_the_record_of_a_kept_worker_has_its_counts_and_is_not_idle(server, monkeypatch):
    job = await register(server, "kept", status="complete", Orch=run_blocks.kept_worker())
    page = OutcomePage(total=2, succeeded=2, claimed=1, is_idle=True, trouble="no quorum", cursor="9")
    monkeypatch.setattr(server.rpc, "call", lambda *_: asyncio.sleep(0, page))
    assert await HistoryKeeper(server.history)._calls(job) == OutcomePage(total=2, succeeded=2)


def test_an_evicted_checkpoint_leaves_all_outputs_and_all_other_files(monkeypatch):
    score, uploaded, weights = (Entry(path) for path in (b"out/score", b"out/readme", b"state/weights"))
    edit = Entry(b"train.py", uploaded_digest=b"d")
    whole = Manifest(
        files={
            FileRole.WRITTEN: (score, weights),
            FileRole.UNCHANGED: (uploaded, Entry(b"state/base")),
            FileRole.UNDECLARED: (edit, Entry(b"new")),
        },
        checkpoint=b"state",
        outputs=(b"out",),
    )
    monkeypatch.setattr(checkpoints, "read_generation", lambda *_: whole)
    left = Manifest(
        files={FileRole.WRITTEN: (score,), FileRole.UNCHANGED: (uploaded,), FileRole.UNDECLARED: (edit, Entry(b"new"))},
        outputs=(b"out",),
    )
    assert checkpoints._outputs(None, ()) == left
