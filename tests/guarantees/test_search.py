"""The model checker finds no violation, and does find planted violations."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from orch.core.scheduling.draft import PlanDraft
from orch.core.watchers import clients
from orch.core.watchers.retention import Retention
from orch.reconcile import alloc_status, classify, placements
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import NOTHING
from orch.sim.checkers import Violation
from scripts.hunt import hunt
from tests.guarantees.__main__ import replay
from tests.guarantees.properties import check_state
from tests.guarantees.search import explore, wander
from tests.support.checker.actions import play
from tests.support.checker.scopes import SCOPES, Scope
from tests.support.checker.world import CheckedCluster


@pytest.mark.parametrize("scope", SCOPES)
def test_every_single_action(scope: str) -> None:
    result = explore(SCOPES[scope], 1)
    assert not result.failures, str(result)


@pytest.mark.extended
@pytest.mark.parametrize("scope", SCOPES)
def test_every_sequence(scope: str) -> None:
    result = explore(SCOPES[scope], 2)
    print(f"{scope}: {result}")
    assert not result.failures, str(result)


@pytest.mark.parametrize(
    ("scope", "actions"),
    [
        ("single-copy", "partition 1, drain 1, down 2, reconnect 2"),
        *(
            pytest.param(*row, marks=pytest.mark.extended)
            for row in (
                ("single-copy", "partition 1, drain 1, submit good, down 2, reconnect 2"),
                ("rolling", "submit sick, wait, fail, scale 1, scale 3"),
                ("canary", "submit good, tick, promote, scale 0, scale 3"),
                ("volumes", "down 1, down 2, reconnect 2, submit good, tick"),
                ("one-node", "submit big, submit small, stop a[0], scale 3, wait"),
                ("distinct-hosts", "submit resized, wait, join, down 1, crash a[0]"),
            )
        ),
    ],
)
def test_five_steps_over_a_few_actions(scope: str, actions: str) -> None:
    result = explore(SCOPES[scope], 5, actions.split(", "))
    print(f"{scope}: {result}")
    assert not result.failures, str(result)


@pytest.mark.parametrize("line", Path(__file__).with_name("replays.txt").read_text(encoding="utf-8").splitlines())
def test_sequence_that_once_failed(line: str) -> None:
    scope, sequence = line.split(": ")
    check_state(play(CheckedCluster(SCOPES[scope]), *sequence.split(", ")))


def test_hunt_prints_a_shrunk_replay(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture) -> None:
    monkeypatch.setattr(classify, "is_pinned", lambda *_: False)
    seeds = range(list(SCOPES).index("single-copy"), 20 * len(SCOPES), len(SCOPES))
    assert any(hunt(["walks"], 0.001, seed) for seed in seeds)
    printed = capsys.readouterr().out
    assert "s of CPU time from seed" in printed
    sequence = re.search(r'--scope single-copy --replay "(.*)"', printed)[1]
    assert sequence.count(",") <= 4
    with pytest.raises(Violation, match="guarantee 4"):
        replay(SCOPES["single-copy"], sequence)


@pytest.mark.parametrize("sequences", [2, pytest.param(40, marks=pytest.mark.extended)])
@pytest.mark.parametrize("scope", SCOPES)
def test_long_random_sequences(scope: str, sequences: int) -> None:
    first = 1000 * list(SCOPES).index(scope)
    result = wander(SCOPES[scope], range(first, first + sequences), 24)
    assert not result.failures, str(result)


@pytest.mark.parametrize(
    ("guarantee", "scope", "owner", "function", "answer", "action"),
    [
        (2, SCOPES["rolling-paused"], Admission, "admits", True, "stop a[1]"),
        (3, SCOPES["system"], PlanDraft, "take_back_stop", None, "submit large"),
        (4, SCOPES["single-copy"], classify, "is_pinned", False, "down 1"),
        (5, Scope(kind="batch", start=("finish a[0]",)), alloc_status, "carried_over", NOTHING, "scale 3"),
        (2, SCOPES["rolling-failed"], Retention, "keeps_deployment", False, "wait"),
        (6, SCOPES["rolling"], clients, "_leaves_slot_empty", False, "finish a[0]"),
        (8, Scope(count=3, start=("tick", "crash a[0]")), placements, "strays_to_move", NOTHING, "scale 2"),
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
    assert f"{action}\n    guarantee {guarantee}:" in str(explore(scope, 1, [action]))
