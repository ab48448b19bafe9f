"""Plays recorded API scenarios against clusters of their own, and gathers every path that differs."""

from __future__ import annotations

import importlib.util
import re
import sys
import time
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from queue import SimpleQueue
from typing import Any, Final

from tests.support.phrases import in_own_words
from tests.support.plain_cluster import plain_cluster
from tests.support.vectors import files

POSITION: Final = re.compile(r"\.hcl:\d+,[\d,-]+")
OWN_FIELD: Final = re.compile(r"\S*\.(Termination|Outcome|Checks|Health): unexpected ")
"""The fields that orch adds to Nomad's allocations, jobs and services."""


@dataclass(frozen=True)
class Differs:
    """Where orch differs on purpose: patterns (`*`, `?`) of the scenario and the path, and the reason.

    A path is as the player prints it, without the part after the colon: `$.body[0].Status`. `varies`: it shows only
    when one thing is faster than another.
    """

    scenario: str
    path: str
    reason: str
    step: int | None = None
    varies: bool = False

    def covers(self, scenario: str, step: int, problem: str) -> bool:
        """Whether this is the difference meant."""
        path = problem.partition(": ")[0]
        return (
            self.step in (None, step)
            and fnmatchcase(scenario, self.scenario)
            and fnmatchcase(_plain(path), _plain(self.path))
        )


def _plain(path: str) -> str:
    """Brackets mean something else in patterns."""
    return path.replace("[", "(").replace("]", ")")


@dataclass
class Result:
    """What became of one scenario: units that agreed, and differences as (step, what, problem)."""

    scenario: str
    agreed: int = 0
    problems: list[tuple[int, str, str]] = field(default_factory=list)
    seconds: float = 0.0


def load_player() -> Any:
    """The player's module; skips the test where it is not there."""
    (path,) = files("api", "compare.py")
    spec = importlib.util.spec_from_file_location("scenario_player", path)
    assert spec is not None and spec.loader is not None, "a Python file has a loader"
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    spec.loader.exec_module(module)
    as_recorded = module.scenarios_in
    module.scenarios_in = lambda path: map(in_own_words, as_recorded(path))
    return module


FIRST_SCHEDULERS: Final = {
    "method": "PUT",
    "path": "/v1/operator/scheduler/configuration",
    "body": {"SchedulerAlgorithm": "binpack", "PreemptionConfig": {"SystemSchedulerEnabled": True}},
}
"""Each scenario was recorded on a new agent; one that was played before may have left its own settings."""


def play_all(scenarios: Iterable[dict[str, Any]], *, clusters: int) -> list[Result]:
    """Play each scenario once. Those on one cluster follow one another: they would see each other's work."""
    player = load_player()
    waiting: SimpleQueue[dict[str, Any]] = SimpleQueue()
    for scenario in scenarios:
        waiting.put(scenario)

    def work() -> list[Result]:
        done = []
        with plain_cluster() as address:
            while not waiting.empty():
                done.append(play(player, address, waiting.get()))
        return done

    with ThreadPoolExecutor(clusters) as pool:
        shares = [pool.submit(work) for _ in range(clusters)]
        return [result for share in shares for result in share.result()]


def play(player: Any, address: str, scenario: dict[str, Any]) -> Result:
    """Play one scenario."""
    result = Result(scenario["id"])
    started = time.monotonic()
    agent = player.Agent(address)
    player.Player(agent, {}).play(FIRST_SCHEDULERS)
    actor = player.Player(agent, dict(scenario.get("vars", {})))
    for number, step in enumerate(scenario["steps"]):
        response = actor.play(step)
        if response is None or "expect" not in step:
            continue
        problems = [*player.judge(step, response), *_lost_positions(step["expect"], response)]
        problems = [problem for problem in problems if not OWN_FIELD.match(problem)]
        result.agreed += not problems
        what = step.get("what") or step.get("path") or ""
        result.problems.extend((number, what, problem) for problem in problems)
    result.seconds = time.monotonic() - started
    return result


def _lost_positions(expected: dict[str, Any], response: dict[str, Any]) -> Iterator[str]:
    """A reworded error must still have the recorded positions in the job file."""
    for position in POSITION.findall(expected.get("text", "")):
        if position not in POSITION.findall(response.get("text", "")):
            yield f"$.positions: {response.get('text')!r} lacks {position}"
