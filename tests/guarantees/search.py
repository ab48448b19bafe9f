"""Breadth-first search over every order of actions, so the first failing sequence is a shortest sequence."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from random import Random

from orch.sim.checkers import Violation
from tests.guarantees.actions import Impossible, actions, play, started
from tests.guarantees.fingerprint import fingerprint
from tests.guarantees.properties import check_state
from tests.guarantees.scopes import Scope
from tests.guarantees.world import World


@dataclass
class Result:
    states: int = 0
    transitions: int = 0
    failures: dict[str, str] = field(default_factory=dict)
    """The shortest failing sequence for each kind of violation."""

    def fail(self, path: tuple[str, ...], violation: Violation) -> None:
        self.failures.setdefault(_kind(violation), f"{', '.join(path)}\n    {violation}")

    def __str__(self) -> str:
        return "\n  ".join([f"{self.states} states, {self.transitions} transitions", *self.failures.values()])


def explore(scope: Scope, depth: int) -> Result:
    """Check every state within `depth` actions of the scope's start. Only paths are kept, and replayed when due."""
    result = Result()
    root = World(scope)
    seen: set[bytes] = set()

    def visit(parent: World, path: tuple[str, ...]) -> bool:
        """Whether the path's last action leads to a new state."""
        is_new = False
        try:
            world = play(parent.copy(), *path[-1:])
            key = fingerprint(world)
            is_new = key not in seen
            seen.add(key)
            if is_new:
                check_state(world)
        except Violation as violation:
            result.fail((*scope.start, *path), violation)
        except Exception as error:
            error.add_note(f"after {', '.join((*scope.start, *path))}")
            raise
        return is_new

    try:
        play(root, *scope.start)
    except Violation as violation:
        result.fail(scope.start, violation)
        return result
    visit(root, ())
    frontier: list[tuple[str, ...]] = [()]
    for _ in range(depth):
        following = []
        for path in frontier:
            parent = play(root.copy(), *path)
            paths = [(*path, name) for name, _ in actions(parent)]
            result.transitions += len(paths)
            following += [longer for longer in paths if visit(parent, longer)]
        frontier = following
    result.states = len(seen)
    return result


def wander(scope: Scope, seeds: Iterable[int], depth: int) -> Result:
    """Check the ends of random sequences that are too long for `explore`. A failing sequence is shortened."""
    result = Result()
    root = started(scope)
    for seed in seeds:
        rng = Random(f"{scope}/{depth}/{seed}")
        world = root.copy()
        path: list[str] = []
        try:
            for _ in range(depth):
                names = [name for name, _ in actions(world)]
                verb = rng.choice([*sorted({name.split()[0] for name in names}), "submit", "submit", "tick"])
                path.append(rng.choice([name for name in names if name.split()[0] == verb]))
                play(world, path[-1])
            check_state(world)
        except Violation as violation:
            if _kind(violation) not in result.failures:
                shorter, violation = _shortened(root, path, violation)
                result.fail((*scope.start, *shorter), violation)
        result.states += 1
        result.transitions += len(path)
    return result


def _shortened(root: World, path: list[str], violation: Violation) -> tuple[list[str], Violation]:
    for position in reversed(range(len(path))):
        shorter = path[:position] + path[position + 1 :]
        try:
            check_state(play(root.copy(), *shorter))
        except Impossible:
            continue
        except Violation as other:
            path = shorter
            violation = other
    return path, violation


def _kind(violation: Violation) -> str:
    return re.sub(r"\[.*\]|\d+(?!:)", "", str(violation))
