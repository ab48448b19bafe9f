"""When the ID of a removed placement group is reused. Ray's head is replaced; its records are Ray's own messages."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from orch.common.ledger import free_ids, groups
from orch.common.ledger.free_ids import QUARANTINE
from orch.common.rpc import ray_internals
from orch.common.rpc.ray_internals import NODE_ID_LABEL, Private
from tests.support.ray_release import pretend_ray

pytestmark = pytest.mark.slow
ID = "1" * 36
GPU = [{"GPU": 1}]


class Head:
    """Has the record of one group, which node `a` granted and which was then removed."""

    def __init__(self) -> None:
        self.now = 0.0
        self.keys: dict[str, int] = {}
        message = ray_internals.require(Private.GROUP_RECORD)
        bundle = {"unit_resources": GPU[0], "label_selector": {NODE_ID_LABEL: "a"}, "node_id": b"a"}
        stats = {"scheduling_started_time_ns": 1000, "end_to_end_creation_latency_us": 2}
        self.record = message(state="REMOVED", bundles=[bundle], stats=stats)
        self.names: dict[Private, Any] = {
            Private.GROUP_RECORD: message,
            Private.GCS_ACCESSOR: lambda: Mock(get_placement_group_info=lambda _: self.record.SerializeToString()),
            Private.PUT_KEY: lambda key, value, namespace: self.keys.update({key: 1}),
            Private.DELETE_KEY: lambda key, namespace: self.keys.pop(key, 0),
            Private.LIST_KEYS: lambda prefix, namespace: [key.encode() for key in self.keys if key.startswith(prefix)],
        }

    def offer_and_wait(self, seconds: float = QUARANTINE) -> None:
        free_ids.add(ID)
        self.now += seconds


@pytest.fixture
def head(monkeypatch: pytest.MonkeyPatch) -> Head:
    head = Head()
    monkeypatch.setattr(ray_internals, "find", head.names.get)
    monkeypatch.setattr(free_ids, "time", SimpleNamespace(time=lambda: head.now))
    return head


def test_an_id_is_taken_once_and_only_after_its_quarantine(head: Head) -> None:
    head.offer_and_wait(QUARANTINE - 1)
    assert free_ids.take("a", GPU) is None
    head.now += 1
    assert [free_ids.take("a", GPU) for _ in range(2)] == [ID, None]


def test_an_untested_ray_neither_stores_nor_reuses_an_id(head: Head, monkeypatch: pytest.MonkeyPatch) -> None:
    head.offer_and_wait()
    offered = dict(head.keys)
    pretend_ray(monkeypatch, "3.0.0")
    head.offer_and_wait()
    free_ids.unbind_from_dead_nodes(set)
    assert (free_ids.take("a", GPU), head.keys) == (None, offered)


def test_an_id_keeps_its_node_and_bundles_until_the_node_dies(head: Head) -> None:
    head.offer_and_wait()
    free_ids.unbind_from_dead_nodes(lambda: {"a", "b"})
    others = [("b", GPU), ("", GPU), ("a", GPU * 2), ("a", [{"GPU": 2}]), ("a", [{"CPU": 1}])]
    assert not any(free_ids.take(*other) for other in others)
    free_ids.unbind_from_dead_nodes(lambda: {"b"})
    assert free_ids.take("b", [{"CPU": 4}]) == ID


def test_the_id_of_an_unpinned_group_always_keeps_its_bundles(head: Head) -> None:
    head.record.bundles[0].label_selector.clear()
    head.offer_and_wait()
    free_ids.unbind_from_dead_nodes(set)
    assert (free_ids.take("", [{"GPU": 2}]), free_ids.take("", GPU)) == (None, ID)


def test_the_loser_of_a_race_does_not_get_the_id(head: Head) -> None:
    head.offer_and_wait()
    head.names[Private.LIST_KEYS] = Mock(return_value=[key.encode() for key in head.keys])
    assert [free_ids.take("a", GPU) for _ in range(2)] == [ID, None]


@pytest.mark.parametrize("state", ["CREATED", "REMOVED"])
def test_an_offer_is_void_once_another_group_has_had_the_id(head: Head, state: str) -> None:
    head.offer_and_wait()
    head.record.state, head.record.stats.creation_request_received_ns = state, 1
    assert (free_ids.take("a", GPU), head.keys) == (None, {})


@pytest.mark.parametrize(("node", "expected"), [(b"a", None), (b"", ID)], ids=["prepared", "pending"])
def test_an_id_is_dropped_after_a_removal_between_prepare_and_commit(head: Head, node: bytes, expected: str) -> None:
    head.record.bundles[0].node_id, head.record.stats.end_to_end_creation_latency_us = node, 0
    head.offer_and_wait()
    assert free_ids.take("a", GPU) == expected


@pytest.mark.parametrize("missing", [Private.LIST_KEYS, Private.DELETE_KEY, Private.GROUP_REQUEST])
def test_without_a_private_name_the_public_call_creates_the_group(
    head: Head, missing: Private, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    ray = Mock()
    ray.util.get_placement_group.side_effect = ValueError
    monkeypatch.setattr(groups, "_ray", lambda: ray)
    monkeypatch.setattr(groups, "_warned", set())
    monkeypatch.setattr("ray.get_runtime_context", lambda: Mock(get_job_id=lambda: "01000000"))
    head.names.pop(missing, None)
    for _ in range(2):
        head.offer_and_wait()
        assert groups.create("name", GPU, "a") is ray.util.placement_group.return_value
    [warning] = caplog.messages
    assert missing.value in warning
