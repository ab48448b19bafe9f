"""Helpers with which callers build the input of the reconcilers."""

from __future__ import annotations

import uuid

import pytest

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.nodes.node import DISCONNECTED, DOWN, INITIALIZING, READY, DrainStrategy, Node
from orch.reconcile.view import is_outdated, new_id, tainted_nodes, version_of, versions_by_key

NODES = {
    "ready": Node(id="ready", status=READY),
    "starting": Node(id="starting", status=INITIALIZING),
    "draining": Node(id="draining", status=READY, drain_strategy=DrainStrategy()),
    "down": Node(id="down", status=DOWN),
    "silent": Node(id="silent", status=DISCONNECTED),
}


def test_missing_down_disconnected_and_draining_nodes_are_tainted() -> None:
    allocs = [Allocation(id=node_id, node_id=node_id) for node_id in (*NODES, "gone")]
    assert tainted_nodes(allocs, NODES.get) == {
        "gone": None,
        **{node_id: NODES[node_id] for node_id in ("down", "draining", "silent")},
    }


def test_ids_are_uuids_that_depend_on_seed_and_purpose_alone() -> None:
    made = [new_id("attempt 1", "deployment"), new_id("attempt 1", "api/timeout/0"), new_id("attempt 2", "deployment")]
    assert len(set(made)) == 3
    assert [str(uuid.UUID(text)) for text in made] == made
    assert new_id("attempt 1", "deployment") == made[0]


@pytest.mark.parametrize(("version", "create_index", "outdated"), [(0, 5, True), (1, 5, False), (1, 4, True)])
def test_an_allocation_is_outdated_when_the_job_changed_since(version: int, create_index: int, outdated: bool) -> None:
    old, new = (Job(id="web", version=number, create_index=5, job_modify_index=number) for number in (0, 1))
    alloc = Allocation(id="a", job_version=version, job_create_index=create_index)
    for known in ([old, new], []):
        assert is_outdated(alloc, new, versions_by_key(known)) is outdated


def test_a_garbage_collected_version_falls_back_to_the_current_version() -> None:
    old, new = Job(id="web"), Job(id="web", version=1)
    alloc = Allocation(id="a")
    assert version_of(alloc, new, versions_by_key([old])) is old
    assert version_of(alloc, new, {}) is new
