"""Two searches: every order of some actions, and long random walks that each use a few kinds of action."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from random import Random

from orch.sim.checkers import Violation
from tests.guarantees.fingerprint import fingerprint
from tests.guarantees.properties import check_state
from tests.support.checker.actions import Impossible, actions, play, started
from tests.support.checker.scopes import Scope
from tests.support.checker.world import CheckedCluster

CHECK_EVERY = 8
"""A walk's writes are all checked, but healing a state costs as much as many actions."""


@dataclass
class Result:
    states: int = 0
    transitions: int = 0
    failures: dict[str, tuple[str, Violation]] = field(default_factory=dict)
    """For each kind of violation, a sequence from which no action can be removed."""

    def fail(self, root: CheckedCluster, path: Sequence[str], error: Exception) -> None:
        violation = _as_violation(error)
        if kind_of(violation) not in self.failures:
            path, violation = shrunk(root, path, violation)
            self.failures[kind_of(violation)] = (", ".join((*root.scope.start, *path)), violation)

    def __str__(self) -> str:
        failures = [f"{sequence}\n    {violation}" for sequence, violation in self.failures.values()]
        return "\n  ".join([f"{self.states} states, {self.transitions} transitions", *failures])


def explore(scope: Scope, depth: int, only: Collection[str] | None = None) -> Result:
    """Check every state within `depth` actions of the scope's start. Only paths are kept, and replayed when due."""
    result = Result()
    root = started(scope)
    seen: set[bytes] = set()

    def visit(parent: CheckedCluster, path: tuple[str, ...]) -> bool:
        """Whether the path's last action leads to a new state without a violation."""
        try:
            world = play(parent.copy(), *path[-1:])
            key = fingerprint(world)
            if key in seen:
                return False
            seen.add(key)
            check_state(world)
        except Exception as error:
            result.fail(root, path, error)
            return False
        return True

    visit(root, ())
    frontier: list[tuple[str, ...]] = [()]
    for _ in range(depth):
        following = []
        for path in frontier:
            parent = play(root.copy(), *path)
            paths = [(*path, name) for name, _ in actions(parent) if only is None or name in only]
            result.transitions += len(paths)
            following += [longer for longer in paths if visit(parent, longer)]
        frontier = following
    result.states = len(seen)
    return result


def draw_actions(scope: Scope, seed: int, size: int) -> list[str]:
    """A small set for `explore`. The actions come from a walk, so some can enable others."""
    swarm = Swarm(seed)
    world = started(scope)
    chosen: list[str] = []
    while len(chosen) < size:
        chosen.append(swarm.choose(world, but=chosen))
        try:
            play(world, chosen[-1])
        except Exception:  # `explore` takes this path too, and reports the failure
            break
    return chosen


class Swarm:
    """Chooses among a random subset of the kinds of action. With all kinds, one kind undoes what another builds up."""

    def __init__(self, seed: int) -> None:
        self._rng = Random(seed)
        self._share = self._rng.choice((0.25, 0.4, 0.6))
        self._is_enabled = {"tick": True}

    def choose(self, world: CheckedCluster, but: Collection[str] = ()) -> str:
        kinds: dict[str, list[str]] = {}
        for name, _ in actions(world):
            if name not in but:
                kinds.setdefault(name if name.startswith("submit") else name.split()[0], []).append(name)
        for kind in kinds:
            if kind not in self._is_enabled:
                self._is_enabled[kind] = self._rng.random() < self._share
        enabled = [kind for kind in kinds if self._is_enabled[kind]] or list(kinds)
        weights = [1 if kind.startswith("submit") else 3 for kind in enabled]  # a submission ends the rollout before it
        return self._rng.choice(kinds[self._rng.choices(enabled, weights)[0]])


def wander(scope: Scope, seeds: Iterable[int], depth: int) -> Result:
    """Check one walk of `depth` actions for each seed."""
    result = Result()
    root = started(scope)
    for seed in seeds:
        swarm = Swarm(seed)
        world = root.copy()
        path: list[str] = []
        try:
            while len(path) < depth:
                path.append(swarm.choose(world))
                play(world, path[-1])
                if len(path) == depth or len(path) % CHECK_EVERY == 0:
                    result.states += 1
                    check_state(world)
        except Exception as error:
            result.fail(root, path, error)
        result.transitions += len(path)
    return result


def shrunk(root: CheckedCluster, path: Sequence[str], violation: Violation) -> tuple[Sequence[str], Violation]:
    """Remove runs of actions, and then single actions, as long as the same kind of violation remains."""
    size = max(len(path) // 4, 1)
    while size:
        length = len(path)
        for position in reversed(range(0, length, size)):
            shorter = [*path[:position], *path[position + size :]]
            other = _violation_after(root, shorter)
            if other is not None and kind_of(other) == kind_of(violation):
                path, violation = shorter, other
        if size > 1 or len(path) == length:
            size //= 2
    return path, violation


def _violation_after(root: CheckedCluster, path: Sequence[str]) -> Violation | None:
    try:
        check_state(play(root.copy(), *path))
    except Impossible:
        return None
    except Exception as error:
        return _as_violation(error)
    return None


def _as_violation(error: Exception) -> Violation:
    return error if isinstance(error, Violation) else Violation("unexpected error", repr(error))


def kind_of(violation: Violation) -> str:
    """The message without its lists and numbers."""
    return re.sub(r"\[.*\]|\d+(?!:)", "", str(violation))
