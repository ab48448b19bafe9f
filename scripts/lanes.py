"""The lanes of the extended tests: `scripts/test.sh --lane NAME` sets up and runs a lane.

    python -m scripts.lanes                 the names
    python -m scripts.lanes --json          the names, for a workflow's matrix
    python -m scripts.lanes --needs NAME    what `scripts/setup.sh` installs for the lane

A lane has a budget of 20 minutes on two cores, plus the budgets of the lanes that it repeats. This module runs before
the set-up, so it imports only the standard library.
"""

from __future__ import annotations

import argparse
import json
from typing import Final, NamedTuple


class Lane(NamedTuple):
    """`tests` are starts of test IDs below `tests/`. `needs` come on top of what the slow tests need.

    A lane that `repeats` other lanes runs their tests, and the fast and slow tests of Ray, with another release of Ray.
    """

    tests: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    repeats: tuple[str, ...] = ()


FINE_TUNE: Final = "cluster/test_real_size.py::test_an_interrupted_fine_tune_ends_with_the_weights_of_a_local_run"
FIVE_HOSTS: Final = "cluster/test_rolling_upgrade.py::test_five_hosts_upgrade_roll_back_and_finalize"
LANES: Final = {
    "core": Lane(("",)),
    "scheduling": Lane(("core/scheduling/",)),
    "runs": Lane(("sdk/", "task/", "manual/", "server/ui/"), ("frameworks", "poetry")),
    "executor": Lane(("sdk/test_cpython_executor.py", "cluster/test_searches.py"), ("cpython_tests",)),
    "programs": Lane(("cluster/test_team_programs.py",), ("frameworks", "poetry", "serve")),
    "frameworks": Lane(("cluster/test_frameworks.py",), ("frameworks",)),
    "examples": Lane(("cluster/test_sweep_examples.py", "devices/", "sdk/test_forwarding.py"), ("frameworks",)),
    "gangs": Lane(("cluster/test_gang_recovery.py",), ("frameworks",)),
    "real-size": Lane(("cluster/test_real_size.py",), ("frameworks", "stores")),
    "real-shards": Lane((f"{FINE_TUNE}[with_shards",), ("frameworks", "stores")),
    "pipeline": Lane(
        ("named_data/test_real_pipeline.py", "named_data/test_libraries.py", "named_data/test_imports.py"),
        ("frameworks", "stores"),
    ),
    "serving": Lane(("serving/test_real_model.py", "serving/test_benchmark.py"), ("llama", "serve")),
    "pages": Lane(("serving/test_pages.py",), ("pages",)),
    "peers": Lane(
        ("cli/test_migrate.py", "deploy/", "server/history/", "common/run_data/", "node/run_data/", "server/run_data/"),
        ("nomad", "stores", "tofu"),
    ),
    "head-redis": Lane(("deploy/test_head_redis.py",), ("redis",)),
    "evictions": Lane(("deploy/test_evictions.py",)),
    "plugins": Lane(("plugin/", "sdk/client/test_owner.py"), ("nomad", "podman_plugin", "protocols")),
    "job-fields": Lane(("scenarios/test_documented.py",)),
    "scenarios": Lane(("scenarios/",)),
    "containers": Lane(("drivers/", "common/platform/", "node/", "scenarios/test_documented_containers.py")),
    "guest": Lane(("drivers/test_guest.py",), ("guest",)),
    "guest-drivers": Lane(("drivers/test_guest.py::test_in_the_guest[host",), ("guest",)),
    "boot": Lane(("deploy/test_boot.py",), ("guest", "tofu")),
    "windows": Lane(("windows/",), ("wine",)),
    "clusters": Lane(("cluster/",)),
    "readme": Lane(("cluster/test_readme.py",)),
    "members": Lane(("cluster/test_member_guides.py",)),
    "regions": Lane(("cluster/test_region",)),
    "ledger": Lane(("ledger/",)),
    "upgrades": Lane(("cluster/test_rolling_upgrade.py", "survival/test_upgrade.py")),
    "upgrades-own-ray": Lane((f"{FIVE_HOSTS}[own_ray",)),
    "procedures": Lane(("procedures/",)),
    "rotations": Lane(("procedures/test_procedures.py::test_grow_rotate_each_secret_and_replace_every_host",)),
    "agents": Lane(("survival/test_agent.py", "survival/test_dedicated.py", "survival/test_group.py")),
    "survival": Lane(("survival/",)),
    "disks": Lane(("survival/test_full_disks.py", "survival/test_wrong_disks.py")),
    "shutdown": Lane(("survival/test_shutdown_drain.py", "survival/test_systemd.py", "survival/test_leaving.py")),
    "campaign": Lane(("campaign/",)),
    "sweep": Lane(("benchmarks/test_sweep.py",), ("nomad", "stores")),
    "benchmarks": Lane(("benchmarks/",), ("frameworks", "stores")),
    "guarantees": Lane(("guarantees/", "sim/test_guarantees.py")),
    "sequences": Lane(("guarantees/test_search.py::test_every_sequence",)),
    "walks": Lane(("guarantees/test_search.py::test_long_random_sequences",)),
    "simulations": Lane(("sim/",)),
    # scripts/versions.sh runs these.
    "oldest": Lane(repeats=("ledger", "evictions")),
    "newest": Lane(repeats=("ledger", "evictions")),
}


def lane_of(test_id: str) -> str:
    """The lane with the longest match, so that each extended test is in exactly one lane."""
    names = {start: name for name, lane in LANES.items() for start in lane.tests}
    matches = [start for start in names if test_id.removeprefix("tests/").startswith(start)]
    return names[max(matches, key=len)]


def is_in_lane(name: str, test_id: str, *, is_extended: bool, tests_ray: bool) -> bool:
    """Whether a lane runs a test."""
    repeats = LANES[name].repeats
    return lane_of(test_id) in (name, *repeats) if is_extended else tests_ray and bool(repeats)


def lanes_of_file(path: str) -> set[str]:
    """The lanes that may have tests of this file."""
    inside = f"{path.removeprefix('tests/')}::"
    return {lane_of(path), *(name for name, lane in LANES.items() for start in lane.tests if start.startswith(inside))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--needs", nargs="+", choices=LANES, metavar="NAME")
    arguments = parser.parse_args()
    if arguments.needs:
        print(*sorted({need for name in arguments.needs for need in LANES[name].needs}))
    elif arguments.json:
        print(json.dumps(list(LANES)))
    else:
        print(*LANES, sep="\n")


if __name__ == "__main__":
    main()
