"""Run the model checker, or replay a sequence that it has printed."""

from __future__ import annotations

import argparse
import sys

from tests.guarantees.actions import play
from tests.guarantees.properties import check_state
from tests.guarantees.scopes import SCOPES, Scope
from tests.guarantees.search import explore, wander
from tests.guarantees.world import World, health_of


def replay(scope: Scope, sequence: str) -> None:
    world = World(scope)
    for name in sequence.split(","):
        play(world, name.strip())
        print(f"{name.strip()}: version {world.job.version}, deployment {world.deployment and world.deployment.status}")
        for alloc in world.allocs():
            if not (alloc.is_server_terminal and alloc.is_client_terminal):
                status = f"{alloc.desired_status}/{alloc.client_status} healthy={health_of(alloc)}"
                print(f"    {alloc.name} v{alloc.job_version} {alloc.node_name} {status}", "canary" * alloc.is_canary)
    check_state(world)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.guarantees", description=__doc__)
    parser.add_argument("--scope", action="append", choices=SCOPES, help="repeatable; default: all scopes")
    parser.add_argument("--depth", type=int, default=2, help="the number of actions after a scope's start")
    parser.add_argument("--replay", metavar="SEQUENCE", help="actions, separated by commas")
    parser.add_argument("--random", type=int, metavar="N", help="try N random sequences instead of all sequences")
    arguments = parser.parse_args()
    has_failed = False
    for name in arguments.scope or SCOPES:
        if arguments.replay:
            replay(SCOPES[name], arguments.replay)
            continue
        if arguments.random:
            result = wander(SCOPES[name], range(arguments.random), arguments.depth)
        else:
            result = explore(SCOPES[name], arguments.depth)
        print(f"{name}: {result}", flush=True)
        has_failed = has_failed or bool(result.failures)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
