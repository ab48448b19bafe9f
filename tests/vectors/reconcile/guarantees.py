"""Nomad's rules where they break a guarantee of `docs/reference/guarantees.md`, put in the place of orch's rules.

A recorded answer that breaks a guarantee must be orch's answer under these rules, so all else in it is compared.
`guarantees.txt` lists those cases, each with the rules that it needs.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from orch.model.allocs.alloc import UNKNOWN, Allocation
from orch.model.scheduling.deployment import FAILED
from orch.reconcile import (
    alloc_status,
    classify,
    descriptions,
    node_rules,
    placements,
    progress,
    reconnect,
    repair,
    reschedule,
    surplus,
    system_rollout,
)
from orch.reconcile.admission import Admission
from orch.reconcile.alloc_status import ClassifiedAllocs
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import Changes, Placement
from orch.reconcile.facts import in_order, is_older
from orch.reconcile.rollout import is_held
from orch.reconcile.surplus import Kept
from tests.support.vectors import Case, StaleEntry


def held_rollout_repairs_little(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 1: a held group replaces only some lost and failed allocations, and canaries count as slots."""
    fill_slots = repair.fill_slots

    def fill_some(
        missing: Sequence[Placement], kept: Kept, classified: ClassifiedAllocs, admission: Admission, *, into: Changes
    ) -> None:
        if not admission.is_canarying and not is_held(admission.deployment):
            fill_slots(missing, kept, classified, admission, into=into)
            return
        into.place(missing[: len(classified.lost)])
        for placement in missing:
            previous = placement.previous
            if not placement.is_reschedule:
                continue
            if admission.status == FAILED and previous.deployment_id == admission.deployment.id:
                continue
            into.place((placement,))
            if previous.id not in classified.silent.ids:
                into.stop((previous,), because=descriptions.RESCHEDULED)

    patch.setattr(repair, "moved_out", lambda name, admission: None)
    patch.setattr(repair, "fill_slots", fill_some)
    patch.setattr(repair, "placement_limit", lambda admission: admission.group.count)
    patch.setattr(Admission, "slot_count", property(lambda self: self.group.count))


def lost_allocation_holds_its_group(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 1: no slot is repaired while one slot waits for `stop_on_client_after`."""

    find_missing = repair.find_missing

    def find_none(count: int, kept: Kept, classified: ClassifiedAllocs, *more: object) -> tuple:
        return ((), kept.names) if classified.awaited else find_missing(count, kept, classified, *more)

    patch.setattr(repair, "find_missing", find_none)


def every_allocation_fills_a_slot(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 1: a canary, or an unknown allocation that has a replacement, hides an empty slot."""
    for module in (repair, placements):
        patch.setattr(module, "slot_occupants", lambda allocs, admission: allocs)
    patch.setattr(repair, "take_free_names", lambda wanted, count, names, occupants: names.take(wanted))


def lost_canary_is_forgotten(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 1: canaries are placed only while an outdated allocation runs, and not for a complete canary."""
    patch.setattr(alloc_status, "counts_as_canary", lambda alloc: True)
    needs_canaries = placements.needs_canaries
    patch.setattr(placements, "needs_canaries", lambda *given: bool(given[-1]) and needs_canaries(*given))


def old_canary_gets_a_canary(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 1: an earlier release's canary is replaced by a canary, which no promotion turns into a slot."""
    patch.setattr(repair, "is_own_canary", lambda alloc, admission: alloc.is_canary)


def disconnect_is_tried_once(patch: pytest.MonkeyPatch) -> None:
    """Guarantees 1 and 4: exactly its follow-up evaluation replaces an unknown allocation, whatever `replace` says."""

    def is_followup(alloc: Allocation, view) -> bool:
        deployment = view.deployment
        is_deploying = deployment is not None and deployment.is_active and alloc.deployment_id == deployment.id
        if (is_deploying or view.is_batch) and not alloc.desired_transition.reschedule:
            return False
        return alloc.client_status == UNKNOWN and alloc.followup_eval_id == view.eval_id

    patch.setattr(reschedule, "needs_substitute", is_followup)


def held_version_gains_slots(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 2: replacements and in-place updates get a paused or failed version."""

    def admits(self: Admission, slot: object, previous: Allocation | None = None) -> bool:
        return not self.is_canarying or (previous is not None and previous.is_canary)

    patch.setattr(Admission, "admits", admits)
    patch.setattr(Admission, "admits_in_place", True)


def good_copies_go_first(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 2: scaling down and updates go by name, and so stop good copies while bad copies stay."""
    patch.setattr(surplus, "bad_copies", lambda allocs, admission: AllocSet())
    patch.setattr(placements, "update_order", in_order)
    patch.setattr(placements, "unproven", lambda joining, admission: 0)


def outdated_allocation_hides_update(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 2: an outdated allocation on a draining node leaves a system job's update without a deployment."""
    patch.setattr(system_rollout, "shows_version_running", lambda alloc, view: alloc.client_status != UNKNOWN)


def migration_hides_update(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 2: a deployment does not count the slots that get the new version by a migration."""
    patch.setattr(progress, "updated_by_migration", lambda migrating, admission: 0)


def outdated_stops_without_successor(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 3: an outdated allocation stops when its node reconnects, or in a system job is ineligible."""
    patch.setattr(reconnect, "is_superseded", lambda original, replacements, view: is_older(original, view.job))
    stop = node_rules.NodeRule(node_rules.STOP, "", lambda given: given.is_node_closed and given.is_outdated)
    at = next(at for at, rule in enumerate(node_rules.RULES) if "ineligible" in rule.because)
    patch.setattr(node_rules, "RULES", (*node_rules.RULES[:at], stop, *node_rules.RULES[at:]))


def unknown_gets_second_copy(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 4: expiry, a drain and an update replace an unknown allocation, whatever `replace` says."""
    patch.setattr(classify, "is_pinned", lambda alloc, group: False)
    patch.setattr(placements, "without_unreachable", lambda updates, view: updates)


def client_stop_is_awaited_once(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 6: only the first evaluation waits for `stop_on_client_after`."""
    patch.setattr(alloc_status, "still_awaited", lambda view: AllocSet())


def second_evaluation_continues(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 6: the next evaluation stops more of the surplus, fills a drained slot, or completes a deployment."""
    patch.setattr(
        repair, "ends_with_drain", lambda alloc, admission: alloc.desired_transition.migrate_disable_placement
    )
    patch.setattr(surplus, "first_stopped", lambda candidates, number, _: AllocSet(candidates[:number]))
    for module in (placements, progress):
        patch.setattr(module, "joining_in_place", lambda in_place, admission: in_place)
    patch.setattr(progress, "awaits_health", lambda admission, kept: False)


def index_stays_beyond_the_count(patch: pytest.MonkeyPatch) -> None:
    """Guarantee 8: an update keeps its allocation's name, even if that name is beyond the count."""
    patch.setattr(placements, "strays_to_move", lambda allocs, admission, view: AllocSet())


RULES = (
    held_rollout_repairs_little,
    lost_allocation_holds_its_group,
    every_allocation_fills_a_slot,
    lost_canary_is_forgotten,
    old_canary_gets_a_canary,
    disconnect_is_tried_once,
    held_version_gains_slots,
    good_copies_go_first,
    outdated_allocation_hides_update,
    migration_hides_update,
    outdated_stops_without_successor,
    unknown_gets_second_copy,
    client_stop_is_awaited_once,
    second_evaluation_continues,
    index_stays_beyond_the_count,
)


@contextmanager
def without_guarantees(rules: Iterable[Callable[[pytest.MonkeyPatch], None]] = RULES) -> Iterator[None]:
    """Within this block, orch follows these rules of Nomad."""
    with pytest.MonkeyPatch.context() as patch:
        for rule in rules:
            rule(patch)
        yield


def or_without_guarantees(check: Callable[[Case], str | None]) -> Callable[[Case], str | None]:
    """`check`, which also accepts orch's answer under Nomad's rules. A warning names such a case if it is unlisted."""
    lines = Path(__file__).with_suffix(".txt").read_text(encoding="utf-8").splitlines()
    listed = {line.rpartition(": ")[0] for line in lines}

    def check_both(case: Case) -> str | None:
        if check(case) is None:
            return None
        rules = list(RULES)
        with without_guarantees(rules):
            difference = check(case)
        if difference is not None or case["id"] in listed:
            return difference
        for rule in RULES:
            with without_guarantees(other for other in rules if other is not rule):
                if check(case) is None:
                    rules.remove(rule)
        names = " ".join(rule.__name__ for rule in rules)
        warnings.warn(f"add to guarantees.txt: {case['id']}: {names}", StaleEntry, stacklevel=2)
        return None

    return check_both
