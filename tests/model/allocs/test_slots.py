"""Which allocations keep their slots, and which slots can stand in for each other."""

from orch.model.allocs import slots
from orch.model.allocs.alloc import DesiredTransition
from tests.support.cases import cases
from tests.support.given_state import group, version
from tests.support.state_commands import make_alloc


def group_with(**fields):
    return version(0, group(**fields)).task_groups[0]


SINGLE = {"Replace": False}


@cases(
    "given, reason, is_single_copy, is_pinned",
    a_removed_group=(None, "", False, False),
    no_disconnect_block=(group_with(), "", False, False),
    a_replaceable_group=(group_with(Disconnect={"LostAfter": 1}), "", False, False),
    a_single_copy=(group_with(Disconnect=SINGLE), "", True, True),
    a_copy_that_its_node_stops=(group_with(Disconnect={**SINGLE, "StopOnClientAfter": 1}), "", True, False),
    a_copy_that_the_operator_has_stopped=(group_with(Disconnect=SINGLE), slots.Reason.STOPPED.value, False, False),
)
def test_an_allocation_of(given, reason, is_single_copy, is_pinned):
    alloc = make_alloc("a", desired_transition=DesiredTransition(reason=reason))
    assert (slots.is_single_copy(alloc, given), slots.is_pinned(alloc, given)) == (is_single_copy, is_pinned)


@cases(
    "per_alloc, differ", no_volume=([], False), a_shared_volume=([False], False), an_own_volume=([False, True], True)
)
def test_slots_with(per_alloc, differ):
    volumes = {f"v{at}": {"Type": "host", "Source": "v", "PerAlloc": one} for at, one in enumerate(per_alloc)}
    assert slots.slots_differ(group_with(Volumes=volumes)) == differ


@cases(
    "previous_id, previous, is_repair",
    no_predecessor=("", None, False),
    a_collected_predecessor=("old", None, True),
    a_surplus_predecessor=("old", make_alloc("old", desired_description=slots.SURPLUS_DESCRIPTION), True),
    a_failed_predecessor=("old", make_alloc("old", client_status="failed"), False),
)
def test_a_repair_with(previous_id, previous, is_repair):
    assert slots.is_repair_of_bad_copy(make_alloc("a", previous_allocation=previous_id), previous) == is_repair
