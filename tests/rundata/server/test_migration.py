"""Which blob directories of earlier releases a server converts."""

import json
from pathlib import Path

import pytest

from orch.model.errors import Unavailable
from orch.rundata.core import protocol
from orch.rundata.core.chunks import digest_of
from orch.rundata.server import migration
from orch.state import stored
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
    monkeypatch.setattr(migration, "BATCH_FILES", 2)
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
    monkeypatch.setattr(migration, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(migration, "WAIT_SECONDS", 0)
    root, store = restart_with(single, job=(["default", "run"], "a", "unreadable/x"))

    def status():
        return single.do(store.ask(protocol.STATUS, protocol.Done()))

    wait_until(lambda: "cannot convert" in status().error)
    with pytest.raises(Unavailable, match="still converting"):
        single.do(store.catch_up())
    (root / "job/unreadable").rename(root.parent / "aside")
    wait_until(lambda: not status().is_migrating)
    assert (status().error, single.do(store.read(single.do(store.owner(("default", "run"))), "a"))) == ("", b"a")
