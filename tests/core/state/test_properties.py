"""For any sequence of commands, the state stays consistent and is the same on every server."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from orch.core.state.rows import tables
from orch.core.state.snapshots.archive import digest, dump, load
from orch.core.state.store import StateStore
from orch.model.command import ClusterMetadata
from orch.model.command_base import Command, IdempotencyRecord
from orch.model.encoding.codec import decode_command, encode_command
from orch.model.errors import UserError
from orch.model.levels import FORMAT_VERSION
from tests.support.state_commands import FOUNDATION, any_command

# A failing sequence is short enough to read as it is; shrinking it takes minutes.
QUICK = settings(
    max_examples=50,
    deadline=None,
    phases=[Phase.explicit, Phase.reuse, Phase.generate],
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


@QUICK
@given(st.lists(any_command(), min_size=10, max_size=40))
def test_any_commands_keep_the_invariants(sequence: list[Command]) -> None:
    store, replica = StateStore(), StateStore()
    for index, command in enumerate((*FOUNDATION, *sequence), 1):
        before = store.export()
        try:
            store.apply(index, command)
        except UserError as rejection:
            if not rejection.events:
                assert store.export()[1:] == before[1:], f"a refused {type(command).__name__} left traces"
        store.validate()
        with contextlib.suppress(UserError):
            replica.apply(index, decode_command(encode_command(command)))
    assert digest(replica) == digest(store)
    restored = load(dump(store)())
    restored.validate()
    assert digest(restored) == digest(store)


@QUICK
@given(st.lists(st.tuples(any_command(), st.sampled_from("abcdef")), min_size=5, max_size=30))
def test_a_repeated_request_is_applied_once(sequence: list[tuple[Command, str]]) -> None:
    store, careful = StateStore(), StateStore()
    for index, command in enumerate(FOUNDATION, 1):
        store.apply(index, command)
        careful.apply(index, command)
    done: dict[str, bytes] = {}
    for index, (command, request) in enumerate(sequence, len(FOUNDATION) + 1):
        record = IdempotencyRecord(request_id=request, answer=b"%d" % index)
        is_new = request not in done
        with contextlib.suppress(UserError):
            store.apply(index, replace(command, receipt=record))
            done.setdefault(request, record.answer)
        if is_new:
            with contextlib.suppress(UserError):  # a rejected command may still change the state
                careful.apply(index, command)
    known = {row.request_id: row.answer for row in store.snapshot().rows("receipts").values()}
    assert known == done
    for table in careful.snapshot().table_names():
        if table != "receipts":
            assert store.snapshot().rows(table) == careful.snapshot().rows(table), table
    assert digest(load(dump(store)())) == digest(store)


def test_old_idempotency_records_are_evicted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tables, "IDEMPOTENCY_SLOTS", 10)
    store = StateStore()
    for index in range(1, 100):
        record = IdempotencyRecord(request_id=f"r{index}", answer=b"")
        store.apply(index, ClusterMetadata(cluster_id="c", level=FORMAT_VERSION, receipt=record))
        store.validate()
    kept = {row.request_id for row in store.snapshot().rows("receipts").values()}
    assert kept == {f"r{index}" for index in range(90, 100)}


def test_commands_without_a_record_also_evict_old_idempotency_records(monkeypatch):
    monkeypatch.setattr(tables, "IDEMPOTENCY_SLOTS", 10)
    store = StateStore()
    for index in range(1, 100):
        record = None if index % 3 else IdempotencyRecord(request_id=f"r{index}", answer=b"")
        store.apply(index, ClusterMetadata(cluster_id="c", level=FORMAT_VERSION, receipt=record))
        store.validate()
    assert {row.index for row in store.snapshot().rows("receipts").values()} == {90, 93, 96, 99}


REPLAY = """
from hypothesis import HealthCheck, Phase, given, seed, settings, strategies as st
from orch.model.errors import UserError
import hashlib
from orch.core.state.snapshots.archive import dump
from orch.core.state.store import StateStore
from tests.support.state_commands import FOUNDATION, any_command

@seed(7)
@settings(max_examples=15, database=None, deadline=None, phases=[Phase.generate],
          suppress_health_check=list(HealthCheck))
@given(st.lists(any_command(), min_size=20, max_size=40))
def run(sequence):
    store = StateStore()
    for index, command in enumerate((*FOUNDATION, *sequence), 1):
        try:
            store.apply(index, command)
        except UserError:
            pass
    print(hashlib.sha256(b''.join(dump(store)())).hexdigest())

run()
"""


def test_state_does_not_depend_on_the_hash_seed() -> None:
    responses = set()
    for hash_seed in ("1", "2"):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        command = [sys.executable, "-c", REPLAY]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
        assert len(result.stdout.splitlines()) >= 15
        responses.add(result.stdout)
    assert len(responses) == 1
