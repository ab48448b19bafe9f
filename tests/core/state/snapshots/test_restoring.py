"""A restored snapshot replaces the whole state, identically on every server, and never lowers the index."""

from __future__ import annotations

import pytest

from orch.core.state.snapshots.archive import digest, dump, load
from orch.core.state.store import StateStore
from orch.model.command import ClusterMetadata, NamespaceUpsert, StateRestore
from orch.model.errors import UserError
from orch.model.tenants.security import Namespace
from tests.support.snapshots import saved, upload


def with_namespace(name: str, *, index: int) -> StateStore:
    store = StateStore()
    store.apply(index, NamespaceUpsert(namespaces=(Namespace(name=name, description="x" * 3000),)))
    return store


def names(store: StateStore) -> set[str]:
    return {one.name for one in store.snapshot().namespaces()}


@pytest.mark.parametrize("saved_at", [3, 5000], ids=["older than the log", "of a cluster that is further"])
def test_a_restore_replaces_the_whole_state_and_increases_the_index(saved_at: int) -> None:
    store = with_namespace("now", index=50)
    parts = upload(saved(with_namespace("then", index=saved_at)), into=store)
    log_index = store.index + 1
    store.apply(log_index, StateRestore(upload_id="u", parts=parts))
    assert names(store) == {"default", "then"}
    assert store.index == max(log_index, saved_at + 1) == log_index + store.offset
    assert store.snapshot().table_index("namespaces") == store.index == store.restored
    store.validate()
    again = load(dump(store)())
    assert (again.offset, again.restored, digest(again)) == (store.offset, store.restored, digest(store))
    store.apply(store.index + 1, NamespaceUpsert(namespaces=(Namespace(name="after"),)))
    assert names(store) == {"default", "then", "after"}


@pytest.mark.parametrize("is_restored", [False, True], ids=["finalized", "restored"])
def test_what_began_below_the_level_of_tls_is_not_expected_to_have_tls(is_restored: bool) -> None:
    old, new = with_namespace("old", index=50), StateStore()
    old.apply(51, ClusterMetadata(cluster_id="old", level=6))
    assert not old.snapshot().had_tls_at(51)
    new.apply(1, ClusterMetadata(cluster_id="new", level=7))
    assert new.snapshot().had_tls_at(2)
    if is_restored:
        parts = upload(saved(old), into=new)
        new.apply(new.index + 1, StateRestore(upload_id="u", parts=parts))
    else:
        old.apply(52, ClusterMetadata(cluster_id="old", level=7))
    assert list(map((new if is_restored else old).snapshot().had_tls_at, (51, 53))) == [False, True]


def test_a_damaged_upload_changes_nothing() -> None:
    store = with_namespace("now", index=50)
    data = bytearray(saved(with_namespace("then", index=3)))
    data[len(data) // 2] ^= 1
    parts = upload(bytes(data), into=store)
    with pytest.raises(UserError, match="cannot restore"):
        store.apply(store.index + 1, StateRestore(upload_id="u", parts=parts))
    with pytest.raises(UserError, match=f"part {parts} "):
        store.apply(store.index + 1, StateRestore(upload_id="u", parts=parts + 1))
    assert names(store) == {"default", "now"}
    store.apply(store.index + 1, StateRestore(upload_id="u"))
    assert not store.snapshot().rows("restore_parts")
