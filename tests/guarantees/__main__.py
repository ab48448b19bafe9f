"""Run the model checker, or replay a sequence that it has printed."""

from __future__ import annotations

import argparse
import sys

from tests.guarantees.properties import check_state
from tests.guarantees.search import explore
from tests.support.checker.actions import play
from tests.support.checker.scopes import SCOPES, Scope
from tests.support.checker.world import CheckedCluster, health_of


def replay(scope: Scope, sequence: str) -> None:
    world = CheckedCluster(scope)
    for name in sequence.split(","):
        play(world, *filter(None, [name.strip()]))
        rollout = world.deployment.status_description if world.deployment else "no deployment"
        print(f"{name.strip()}: version {world.job.version}, count {world.job.task_groups[0].count}; {rollout}")
        for alloc in world.allocs():
            if not (alloc.is_server_terminal and alloc.is_client_terminal):
                status = f"{alloc.desired_status}/{alloc.client_status} healthy={health_of(alloc)}"
                print(
                    f"    {alloc.name} v{alloc.job_version} {world.release_of(alloc)} {alloc.node_name} {status}",
                    "canary" * alloc.is_canary,
                )
    check_state(world)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.guarantees", description=__doc__)
    parser.add_argument("--scope", action="append", choices=SCOPES, help="repeatable; default: all scopes")
    parser.add_argument("--depth", type=int, default=2, help="the number of actions after a scope's start")
    parser.add_argument("--replay", metavar="SEQUENCE", help="actions, separated by commas")
    parser.add_argument("--actions", help="the only actions to try, separated by commas")
    arguments = parser.parse_args()
    has_failed = False
    for name in arguments.scope or SCOPES:
        if arguments.replay:
            replay(SCOPES[name], arguments.replay)
            continue
        only = [action.strip() for action in arguments.actions.split(",")] if arguments.actions else None
        result = explore(SCOPES[name], arguments.depth, only)
        print(f"{name}: {result}", flush=True)
        has_failed = has_failed or bool(result.failures)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
