"""The model checker finds no violation, and does find planted violations."""

from __future__ import annotations

import pytest

from orch.reconcile import alloc_status, classify
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import NOTHING
from orch.scheduling.draft import PlanDraft
from orch.watch import clients
from orch.watch.retention import Retention
from tests.guarantees.scopes import SCOPES, Scope
from tests.guarantees.search import explore, wander


@pytest.mark.parametrize("scope", SCOPES)
def test_every_single_action(scope: str) -> None:
    result = explore(SCOPES[scope], 1)
    assert not result.failures, str(result)


@pytest.mark.extended
@pytest.mark.parametrize("scope", SCOPES)
def test_every_sequence(scope: str) -> None:
    result = explore(SCOPES[scope], 3 if scope == "rolling" else 2)
    print(f"{scope}: {result}")
    assert not result.failures, str(result)


@pytest.mark.parametrize("sequences", [3, pytest.param(100, marks=pytest.mark.extended)])
@pytest.mark.parametrize("scope", SCOPES)
def test_long_random_sequences(scope: str, sequences: int) -> None:
    result = wander(SCOPES[scope], range(sequences), 12)
    assert not result.failures, str(result)


@pytest.mark.parametrize(
    ("guarantee", "scope", "owner", "function", "answer", "action"),
    [
        (2, SCOPES["rolling-paused"], Admission, "admits", True, "stop a[1]"),
        (3, SCOPES["system"], PlanDraft, "take_back_stop", None, "submit large"),
        (4, SCOPES["single-copy"], classify, "is_pinned", False, "down 1"),
        (5, Scope(kind="batch", start=("finish a[0]",)), alloc_status, "carried_over", NOTHING, "scale 3"),
        (6, SCOPES["rolling-failed"], Retention, "keeps_deployment", False, "wait"),
        (6, SCOPES["rolling"], clients, "_leaves_slot_empty", False, "finish a[0]"),
    ],
)
def test_planted_fault_is_found(
    monkeypatch: pytest.MonkeyPatch,
    guarantee: int,
    scope: Scope,
    owner: object,
    function: str,
    answer: object,
    action: str,
) -> None:
    monkeypatch.setattr(owner, function, lambda *_: answer)
    assert f"{action}\n    guarantee {guarantee}:" in str(explore(scope, 1))
