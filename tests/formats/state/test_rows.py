"""The rows and commands of earlier releases lead to the same decisions."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.lifecycle.events import run_duration_exceeded
from orch.core.state.quarantine import with_quarantine
from orch.core.state.run_data import stored
from orch.core.state.snapshots.archive import dump, load
from orch.core.watchers.nodes import LEAVING, awaits_return
from orch.formats.state.rows import upgraded_node
from orch.model.allocs.alloc import Allocation, TaskState
from orch.model.allocs.termination import Reason, reason_of
from orch.model.command import EvalUpdate
from orch.model.encoding.codec import decode_command, encode_command
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import DeviceGroup, DeviceInstance, DrainMetadata, Node, NodeEvent, NodeFault, NodeResources
from orch.model.run_data.stored import DataCommit, DataRecord, Part
from orch.model.scheduling.evaluation import Evaluation
from orch.model.scheduling.waiting import NO_CAPACITY, Waiting
from tests.support.cases import cases
from tests.support.given_state import store_of


def test_release_from_quarantine_heals_only_the_quarantined_card() -> None:
    cards = (
        DeviceInstance(id="a", health_description="quarantined: check: too hot"),
        DeviceInstance(id="b", health_description="fell off the bus"),
    )
    resources = NodeResources(devices=(DeviceGroup(instances=cards),))
    node = upgraded_node(Node(node_resources=resources, quarantine=(NodeFault(device_id="a"),)))
    assert [card.healthy for card in with_quarantine(node, ()).node_resources.devices[0].instances] == [True, False]


def test_restored_and_marked_nodes() -> None:
    assert upgraded_node(Node(status_description="restored from a snapshot; waiting for a heartbeat")).is_restored
    left = Node(last_drain=DrainMetadata(meta={"message": LEAVING}))
    marked = replace(left, events=(NodeEvent(message="Node marked as ineligible for scheduling"),))
    assert awaits_return(upgraded_node(left))
    assert not awaits_return(upgraded_node(marked))


def test_blocked_evaluation_in_a_log_of_format_3() -> None:
    command = EvalUpdate(evals=(Evaluation(waiting=Waiting(message="waiting for free capacity")),))
    assert decode_command(b"\x03" + encode_command(command)[1:]).evals[0].waiting == NO_CAPACITY


def test_time_limit_by_sentence_or_by_event() -> None:
    old = Allocation(client_status="complete", client_description="allocation exceeded max_run_duration")
    new = Allocation(client_status="complete", task_states={"t": TaskState(events=(run_duration_exceeded(1),))})
    assert reason_of(old) is reason_of(new) is Reason.TIME_LIMIT


@cases(
    "part, origin",
    a_running_task=(Part(), "running"),
    an_exit=(Part(is_final=True), "exit"),
    a_save_that_was_cut_off=(Part(is_final=True, is_torn=True), "failure"),
    a_recorded_origin=(Part(is_final=True, origin="failure"), "failure"),
)
def test_a_snapshot_and_a_log_give_the_origin_of(part, origin) -> None:
    record = DataRecord(name=part.name, kind="generation", part=part)
    (saved,) = stored.records(load(dump(store_of(record, level=6))()).snapshot()).values()
    (recalled,) = decode_command(encode_command(DataCommit(records=(record,)), FORMAT_VERSION)).records
    assert saved.part == recalled.part == replace(part, origin=origin)
