"""Which blob directories of earlier releases a server converts."""

import json
import re
from pathlib import Path

import pytest

from orch.core.raft.messages import Change, ChangeKind
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.state.run_data import stored
from orch.formats.run_data import blob_directories
from orch.model.errors import CopiesPending, Unavailable
from orch.server.run_data.contents import Contents
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


def restart_with(world, **directories):
    root = Path(world.parts.server_dir(1), "blobs")
    world.stop(1)
    for directory, (owner, *names) in directories.items():
        (root / directory).mkdir(parents=True)
        if owner is not None:
            (root / directory / "_job.json").write_text(json.dumps(owner))
        for name in names:
            (root / directory / name).parent.mkdir(exist_ok=True)
            (root / directory / name).write_text(name)
    world.start(1)
    world.elect(1)
    return root, world.parts.server.run_data


def test_only_intact_blobs_of_present_jobs_are_converted(single, monkeypatch):
    monkeypatch.setattr(blob_directories, "BATCH_FILES", 2)
    namespace, job = single.cluster.read(
        lambda state: (state.namespace("default").create_index, state.job("default", "run").create_index)
    )
    old, new = (f"output-00000000-1-0-{generation}" for generation in (1, 2))
    root, store = restart_with(
        single,
        present=(["default", "run", namespace, job], "a", "b", "c", old, new, "part-" + "0" * 64, "x.draft"),
        uploaded=(["default", "later", namespace, 0], "d"),
        purged=(["default", "run", namespace, job - 1], "e"),
        namesake=(["default", "run", namespace + 1, job], "f"),
        deleted=(["gone", "run"], "g"),
        unnamed=(None, "h"),
        short=(["default"], "i"),
        number=(7, "j"),
    )
    single.do(store.catch_up())
    records = single.cluster.read(lambda state: list(stored.records(state).values()))
    assert {one.content.inline.decode(): one.job_index for one in records} == {
        **dict.fromkeys(("a", "b", "c", new), job),
        "d": 0,
    }
    assert {path.name for path in root.iterdir()} == {"unnamed", "short", "number"}
    paths = ["unnamed/h", "present/a", "../blobs/unnamed/h"]
    assert single.do(store.ask(protocol.OLD_DIGESTS, paths)) == [digest_of(b"h"), b"", b""]


def test_a_failing_migration_holds_back_requests_and_continues_later(single, monkeypatch):
    monkeypatch.setattr(blob_directories, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(blob_directories, "WAIT_SECONDS", 0)
    root, store = restart_with(single, job=(["default", "run"], "a", "unreadable/x"))

    def status():
        return single.do(store.ask(protocol.STATUS, protocol.Done()))

    wait_until(lambda: "cannot convert" in status().error)
    with pytest.raises(Unavailable, match="still converting"):
        single.do(store.catch_up())
    (root / "job/unreadable").rename(root.parent / "aside")
    wait_until(lambda: not status().is_migrating)
    assert (status().error, single.do(store.read(single.do(store.owner(("default", "run"))), "a"))) == ("", b"a")


def test_only_new_blobs_are_committed_in_bounded_batches(single, monkeypatch, caplog):
    caplog.set_level("INFO", "orch.rundata")
    monkeypatch.setattr(blob_directories, "BATCH_FILES", 3)
    monkeypatch.setattr(blob_directories, "BATCH_BYTES", 5)
    single.store({"w": b"1"})
    single.client.put("/v1/blob/stored", b"other", job="run")
    writes = calls_of(monkeypatch, Contents, "write")
    names = ("aaaa", "b", "cccc", "d", "e", "f", "g", "hhhhhh", "i", "output-00000000-1-0-1", "stored")
    _, store = restart_with(single, first=(["default", "run"], *names), second=(["default", "run"],))
    single.do(store.catch_up())
    assert [" ".join(blobs) for _, _, blobs in writes] == ["aaaa b", "cccc d", "e f g", "hhhhhh", "i"]
    assert re.findall(r"converting the run data of (\d+) jobs", caplog.text) == ["2"]


def test_a_migration_ignores_the_limit_and_names_a_damaged_blob(single, caplog):
    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1}})
    _, store = restart_with(single, job=(["default", "run"], "result", "part-" + "0" * 64))
    assert single.do(store.names(single.do(store.owner(("default", "run"))))) == ["result"]
    assert "of job 'run' is damaged" in caplog.text


def test_a_change_of_the_voters_waits_for_a_voter_that_is_still_migrating(three, monkeypatch):
    async def change(kind):
        async with three.parts.server.run_data.changing(Change(kind, 4)):
            pass

    monkeypatch.setattr(blob_directories, "WAIT_SECONDS", 0)
    monkeypatch.setattr(blob_directories, "ASK_SECONDS", 60)
    three.parts.servers[3].run_data._migration.is_running = True
    three.do(change(ChangeKind.ADD_LEARNER))
    with pytest.raises(CopiesPending, match="still converting"):
        three.do(change(ChangeKind.ADD_VOTER))
