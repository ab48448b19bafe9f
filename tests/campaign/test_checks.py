"""The fault campaign's checks reject what they are meant to find."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

from benchmarks.campaign.faults import KINDS, draw, parse
from benchmarks.campaign.generations import Reading, attempts_of, generation_violations
from benchmarks.campaign.linearizability import build_checker, history_violations
from benchmarks.campaign.names import History
from benchmarks.campaign.rounds import outages, rejoined_after
from benchmarks.campaign.trainer import ABSENT, DAMAGED, shard, stamps_of
from benchmarks.campaign.workload import dispatch_violations, gang_violations

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the campaign needs Linux")


def op(kind: str, sent: str = "", shown: str = "", index: int = 0, result: str = "ok", **more: int) -> dict[str, Any]:
    return {"Key": "k", "Kind": kind, "Sent": sent, "Shown": shown, "Index": index, "Result": result, **more}


X, Y = op("write", "x", "x", 5), op("write", "y", "y", 7)
ACQUIRE = op("acquire", "a", "a")
LEGAL = {
    "a write of unknown outcome that appears late": [op("write", "y", result="unknown"), X, op("read", "", "y", 7)],
    "a conflict": [X, Y, op("cas", "z", "y", 7, "conflict", Expect=5), op("cas", "w", "w", 9, Expect=7)],
    "a lock that is handed over": [
        ACQUIRE,
        op("acquire", "b", result="conflict"),
        op("release", "a", result="unknown"),
        op("acquire", "b", "b"),
    ],
}
ILLEGAL = {
    "a stale read": [X, Y, op("read", "", "x", 5)],
    "a lost write": [X, op("read")],
    "a response with another write": [X, op("write", "y", "x", 7)],
    "a read with another index": [X, op("read", "", "x", 6)],
    "a check-and-set on an old index": [X, Y, op("cas", "z", "z", 9, Expect=5)],
    "a conflict without a reason": [X, op("cas", "z", "x", 5, "conflict", Expect=5)],
    "two holders of a lock": [ACQUIRE, op("acquire", "b", "b")],
    "a response with another client's lock": [op("acquire", "a", "b")],
    "a free lock that is refused": [ACQUIRE, op("release", "a"), op("acquire", "b", result="conflict")],
}


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("go"), reason="needs Go")
def test_the_checker_tells_legal_histories_from_illegal_histories(tmp_path: Path) -> None:
    checker, history = build_checker(tmp_path), tmp_path / "history"
    for name, ops in (LEGAL | ILLEGAL).items():
        lines = (json.dumps({**one, "Call": 2 * at, "Return": 2 * at + 1}) for at, one in enumerate(ops))
        history.write_text("\n".join(lines))
        expected = ["the history of k is not linearizable"] if name in ILLEGAL else []
        assert history_violations(checker, history) == expected, name
    history.write_text("")
    assert history_violations(checker, history) == ["the history is empty"]


def test_a_seed_fixes_the_faults_and_reaches_every_kind() -> None:
    faults = draw(len(KINDS), seed=3)
    assert faults == [parse(str(fault)) for fault in draw(len(KINDS), seed=3)] != draw(len(KINDS), seed=4)
    assert {fault.parts[0][0] for fault in faults} == set(KINDS)


@pytest.mark.parametrize(
    "text", ["", "split:plain", "burn:head:5", "kill-gcs:plain:5", "mute+deaf:head:5", "mute:head:-1"]
)
def test_a_wrong_fault_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"write KIND|choose from"):
        parse(text)


def test_an_outage_may_begin_with_the_fault_or_last_until_the_end() -> None:
    assert outages([9.9, 13.0, 13.5, 14.0], 10.0, 20.0) == [(0.0, 3.0), (4.0, 6.0)]


def test_the_last_host_to_acknowledge_a_write_ends_the_rejoining() -> None:
    writes = [(9.0, "c"), (10.5, "a"), (11.0, "b"), (14.0, "a")]
    assert rejoined_after(writes, 10.0) is None
    assert rejoined_after([*writes, (12.5, "c"), (13.0, "c")], 10.0) == 2.5


def alloc(job: str, status: str = "complete", index: int = 1) -> dict[str, Any]:
    return {"JobID": job, "Namespace": "team", "ClientStatus": status, "CreateIndex": index}


def test_a_dispatch_runs_again_only_for_a_reported_reason() -> None:
    def violations(second: dict[str, Any], first: str = "complete") -> list[str]:
        log = [("start", "d", "1"), ("start", "d", "2"), ("end", "d", "2")]
        return list(
            dispatch_violations({"d": True, "unacknowledged": False}, log, {"1": alloc("j", first), "2": second})
        )

    assert violations(alloc("j"), first="lost") == []
    assert violations(alloc("j")) == ["d ran 2 times without a reported reason"]
    assert violations(alloc("k"), first="lost") == ["d became several jobs"]
    assert list(dispatch_violations({"d": True}, [], {})) == ["d was acknowledged and never finished"]


def test_a_gang_is_placed_whole_and_finishes_in_one_attempt() -> None:
    log = [("end", "g", name) for name in "123"]
    whole = {name: alloc("g") for name in "123"}
    assert list(gang_violations(log, whole)) == []
    assert list(gang_violations(log, {**whole, "3": alloc("g", index=2)})) == [
        "g was placed with 2 of 3 members",
        "g was placed with 1 of 3 members",
        "no attempt of g finished on all members",
    ]


TRAINING = """
start a 0 1 0 0, start a 1 1 0 0
saving a 0 10, saved a 0 11, saving a 1 12, saved a 1 13
saving a 0 20, saved a 0 21, saving a 1 22, saved a 1 23
"""


@pytest.mark.parametrize(
    ("downloads", "later", "expected"),
    [
        ([(0, 0), (10, 12), (20, 12), (20, 22)], "start b 0 90 20 22, start b 1 91 20 22", ""),
        ([(10, 22)], "", "is mixed"),
        ([(0, 12)], "", "is mixed"),
        ([(20, DAMAGED)], "", "damaged"),
        ([], "start b 0 90 10 22", "is mixed"),
        ([(20, 32)], "start b 1 30 10 12, saving b 1 32", "is mixed"),
        ([(20, 22), (10, 12)], "", "is lost"),
        ([(10, 12)], "start b 0 90 0 0", "is lost"),
        ([], "start b 0 90 20 22, start b 1 91 10 12", "different generations"),
    ],
)
def test_a_generation_is_of_one_moment_and_lasts(downloads: list[tuple[int, int]], later: str, expected: str) -> None:
    log = [line.split() for line in (TRAINING + later).strip().replace(",", "\n").splitlines()]
    readings = [Reading(time, stamps) for time, stamps in enumerate(downloads, 50)]
    violations = generation_violations(attempts_of(log), readings)
    assert [expected in text for text in violations] == ([True] if expected else [])


def test_a_shard_with_other_content_is_damaged() -> None:
    assert stamps_of({"0": shard(0, 7), "1": shard(1, 7)[:-1]}) == (7, DAMAGED, ABSENT)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({}, ""),
        ({"puts": [("a@1", "x"), ("a@1", "z")]}, "a@1 does not have the files of its acknowledged put"),
        ({"deletions": {}}, "a@1 is gone, although nobody has deleted it"),
        ({"deletions": {"a@1": True, "b@1": True}}, "b@1 exists after its acknowledged deletion"),
        ({"publications": {"train": "z"}}, "job train has published its files 0 times"),
        ({"inputs": {"train": "z"}}, "job train has read other files than its input"),
        ({"inputs": {"late": "x"}}, "job late never got its input"),
    ],
)
def test_named_data_is_checked(change: dict[str, Any], message: str) -> None:
    legal = {
        "puts": [("a@1", "x")],
        "downloads": {"a@1": "x", "b@1": "y"},
        "deletions": {"a@1": False, "b@1": False},
        "inputs": {"train": "x"},
        "publications": {"train": "y"},
    }
    assert "".join(History(**legal | change).violations(["b@1"], [("train", "x")])) == message
