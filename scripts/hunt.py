"""Search for violations with new seeds: in the model checker, the simulator's worlds, and the oracles of runs.

The targets take turns, and get equal shares of the CPU time. Each failure is printed with the command that repeats it.
"""

from __future__ import annotations

import argparse
import os
import secrets
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from orch.sim.worlds import WORLDS
from tests.core.serving.simulation import promises
from tests.guarantees import holds, states
from tests.guarantees.search import Result, draw_actions, explore, wander
from tests.support.checker.scopes import SCOPES

WALK_LENGTH = 40
EXHAUSTIVE_DEPTH = 5
EXHAUSTIVE_ACTIONS = 4
MAX_ORACLE_SECONDS = 60


@dataclass
class Round:
    """What one turn of a target has searched, and its failures by kind."""

    searched: Mapping[str, int]
    failures: Mapping[str, str] = field(default_factory=dict)


def walk(seed: int, seconds: float) -> Round:
    scope = _scope_of(seed)
    return _checked(scope, wander(SCOPES[scope], [seed], WALK_LENGTH), f"walks of {WALK_LENGTH} actions")


def exhaust(seed: int, seconds: float) -> Round:
    scope = _scope_of(seed)
    result = explore(SCOPES[scope], EXHAUSTIVE_DEPTH, draw_actions(SCOPES[scope], seed, EXHAUSTIVE_ACTIONS))
    return _checked(scope, result, f"sets of {EXHAUSTIVE_ACTIONS} actions to depth {EXHAUSTIVE_DEPTH}")


def _scope_of(seed: int) -> str:
    return list(SCOPES)[seed % len(SCOPES)]


def _checked(scope: str, result: Result, unit: str) -> Round:
    failures = {
        f"{scope} {kind}": f'{violation}\n  python -m tests.guarantees --scope {scope} --replay "{sequence}"'
        for kind, (sequence, violation) in result.failures.items()
    }
    return Round({unit: 1, "transitions": result.transitions, "healed states": result.states}, failures)


def simulate(name: str, seed: int, seconds: float) -> Round:
    world = WORLDS[name]
    replay = f"orch sim -world {name} -seed {seed}"
    try:
        violation = world.violation_of(world.draw(seed))
    except Exception as error:  # a crash is a finding, and the hunt goes on
        return Round({"simulations": 1}, {replay: f"{error!r}\n  {replay}"})
    return Round({"simulations": 1}, {replay: f"{violation}\n  {replay}"} if violation else {})


def try_seed(violation_of: Callable[[int], object], command: str, seed: int, seconds: float) -> Round:
    """`command`, followed by the seed, repeats the search."""
    replay = f"{command} {seed}"
    try:
        violation = violation_of(seed)
    except Exception as error:  # a crash is a finding, and the hunt goes on
        violation = repr(error)
    return Round({"simulations": 1}, {replay: f"{violation}\n  {replay}"} if violation else {})


def run_oracle(module: str, seed: int, seconds: float) -> Round:
    """The oracle draws its own seeds, and prints what it has searched."""
    command = ["-m", module, "--seconds", str(max(1, round(min(seconds, MAX_ORACLE_SECONDS))))]
    status = subprocess.run([sys.executable, *command], cwd=Path(__file__).parents[1], check=False).returncode
    return Round({"rounds": 1}, {module: f"{module} exited with status {status}; see above"} if status else {})


TARGETS: Mapping[str, Callable[[int, float], Round]] = {
    "walks": walk,
    "exhaustive": exhaust,
    **{name: partial(simulate, name) for name in WORLDS},
    "serving": partial(try_seed, promises.violation_of, "python -m tests.core.serving.simulation --seed"),
    "holds": partial(try_seed, holds.violation_of, "python -m tests.guarantees.holds"),
    "states": partial(try_seed, states.violation_of, "python -m tests.guarantees.states"),
    "runs": partial(run_oracle, "tests.sdk.launch.oracle"),
    "crashes": partial(run_oracle, "tests.node.run_data.crashes"),
}
"""Each gets a seed, and the seconds that are left of its share."""


def cpu_seconds() -> float:
    """Of this process and of its children that have ended."""
    return sum(os.times()[:4])


def hunt(names: list[str], seconds: float, first_seed: int) -> int:
    """Run each target until its share is used. Returns the number of failures."""
    share = seconds / len(names)
    used = dict.fromkeys(names, 0.0)
    rounds: Counter[str] = Counter()
    searched: dict[str, Counter[str]] = {name: Counter() for name in names}
    failures: set[str] = set()
    minutes = 0
    while used[name := min(names, key=used.__getitem__)] < share:
        start = cpu_seconds()
        result = TARGETS[name](first_seed + rounds[name], share - used[name])
        used[name] += cpu_seconds() - start
        rounds[name] += 1
        searched[name].update(result.searched)
        for kind in result.failures.keys() - failures:
            print(f"FAILED {name}: {result.failures[kind]}", flush=True)
            failures.add(kind)
        if sum(used.values()) // 60 > minutes:
            minutes = int(sum(used.values()) // 60)
            print(f"{minutes} of {seconds / 60:g} minutes, {len(failures)} failure(s)", flush=True)
    for name in names:
        amounts = ", ".join(f"{number:,} {unit}" for unit, number in searched[name].items())
        print(f"{name}: {used[name]:.0f} s; {amounts}")
    print(f"{sum(used.values()):.0f} s of CPU time from seed {first_seed}; {len(failures)} failure(s)")
    return len(failures)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m scripts.hunt", description=__doc__)
    parser.add_argument("--minutes", type=float, required=True, help="CPU time; each target finishes its last turn")
    parser.add_argument("--only", action="append", choices=TARGETS, help="repeatable; default: all targets")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**9), help="the first seed; default: random")
    arguments = parser.parse_args()
    if not arguments.minutes > 0:
        parser.error("--minutes must be above 0")
    names = list(dict.fromkeys(arguments.only or TARGETS))
    print(f"Hunting from seed {arguments.seed} in: {', '.join(names)}", flush=True)
    return int(hunt(names, arguments.minutes * 60, arguments.seed) > 0)


if __name__ == "__main__":
    sys.exit(main())
