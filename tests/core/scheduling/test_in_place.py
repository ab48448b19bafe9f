"""Which allocations the scheduler checks for an update in place, and what the check leaves behind."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from orch.core.scheduling import in_place
from orch.core.scheduling.generic import attempt_generic
from orch.core.scheduling.in_place import needed_updates
from orch.core.scheduling.views.overlay import Overlay
from tests.support.broker_cluster import make_alloc
from tests.support.evaluations import make_bundle, make_job, make_nodes
from tests.support.scheduler_views import view_of


def _contents(overlay: Overlay) -> object:
    rows = range(overlay.view.size)
    allocs = [sorted(alloc.id for alloc in overlay.allocs_on(row)) for row in rows]
    return allocs, overlay.used().tolist(), overlay.counts().tolist()


@pytest.mark.parametrize(("constraints", "staying"), [([], 2), ([{"LTarget": "a", "RTarget": "b", "Operand": "="}], 0)])
def test_deciding_updates_leaves_the_overlay_unchanged(constraints: list[dict[str, str]], staying: int) -> None:
    old, new = make_job(2), make_job(2, Version=1, JobModifyIndex=9, Constraints=constraints)
    allocs = tuple(make_alloc(f"a{row}", f"n{row}", cpu=400, task_group="web") for row in range(2))
    overlay = Overlay(view_of(make_nodes(2), allocs, [new], {}), new)
    before = _contents(overlay)
    bundle = replace(make_bundle(new, allocs), versions=(old,))
    decided = needed_updates(bundle, new, overlay, allocs, "seed")
    assert (len(decided.in_place), len(decided.destructive)) == (staying, 2 - staying)
    assert _contents(overlay) == before


@pytest.mark.parametrize(
    ("count", "fields", "checked"),
    [
        pytest.param(4, {"JobModifyIndex": 0}, [], id="unchanged"),
        pytest.param(4, {"Stop": True}, [], id="stopped"),
        pytest.param(0, {}, [], id="emptied"),
        pytest.param(2, {}, ["a0", "a1"], id="scaled down"),
        pytest.param(4, {}, ["a0", "a1", "a2", "a3"], id="updated"),
    ],
)
def test_only_the_nodes_of_outdated_allocations_that_stay_are_checked(monkeypatch, count, fields, checked) -> None:
    old = make_job(4, JobModifyIndex=0)
    new = make_job(count, **{"Version": 1, "JobModifyIndex": 9} | fields)
    allocs = tuple(
        replace(make_alloc(f"a{row}", f"n{row}", cpu=400, task_group="web"), name=f"web.web[{row}]") for row in range(4)
    )
    seen, stay = [], in_place.stay

    def watched(placer, alloc):
        seen.append(alloc.id)
        return stay(placer, alloc)

    monkeypatch.setattr(in_place, "stay", watched)
    bundle = replace(make_bundle(new, allocs), versions=(old,))
    plan = attempt_generic(bundle, view_of(make_nodes(4), allocs, [new], {}), now=1, seed="s").plan
    assert seen == checked == sorted(alloc.id for here in plan.node_allocation.values() for alloc in here)
