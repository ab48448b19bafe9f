"""The jobs that the simulated clients submit. The metadata `submission` identifies each request."""

from __future__ import annotations

from random import Random
from typing import Final

from orch.model.regions.multiregion import FAIL_ALL, FAIL_LOCAL
from orch.model.values import SECOND, Json
from orch.sim.regions.region import NODES

REGIONS: Final = ("ap", "eu", "us")
SERVICES: Final = ("api", "web")


def service(rng: Random, number: int) -> Json:
    """A multi-region service. Some have a task that cannot start, and some do not fit in one of their regions."""
    regions = [{"Name": name, "Count": rng.randint(1, 2)} for name in rng.sample(REGIONS, len(REGIONS))]
    config = {"start_error": "broken"} if rng.random() < 0.1 else {}
    if rng.random() < 0.3:
        rng.choice(regions)["Count"] = NODES + 1
    strategy = {"MaxParallel": rng.choice((0, 1, 1, 2)), "OnFailure": rng.choice(("", FAIL_ALL, FAIL_LOCAL))}
    update = {"MinHealthyTime": SECOND, "HealthyDeadline": 4 * SECOND, "ProgressDeadline": 5 * SECOND, "MaxParallel": 2}
    task = {"Name": "task", "Driver": "mock_driver", "Config": config, "Resources": {"CPU": 10, "MemoryMB": 10}}
    return {
        "ID": rng.choice(SERVICES),
        "Namespace": "default",
        "Type": "service",
        "Meta": {"submission": str(number)},
        "Constraints": [{"Operand": "distinct_hosts"}],
        "Multiregion": {"Strategy": strategy, "Regions": regions},
        "Update": {**update, "AutoRevert": rng.random() < 0.3},
        "TaskGroups": [{"Name": "group", "Count": 0, "Tasks": [task]}],
    }


def batch(rng: Random, number: int) -> Json:
    """An overflow job of which a region can run one or two at a time."""
    config = {"run_for": f"{rng.randint(1, 12)}s"}
    task = {"Name": "task", "Driver": "mock_driver", "Config": config, "Resources": {"CPU": 3000, "MemoryMB": 10}}
    return {
        "ID": f"batch-{number}",
        "Namespace": "default",
        "Type": "batch",
        "Meta": {"submission": str(number)},
        "Orch": {"Regions": rng.sample(REGIONS, rng.randint(2, 3))},
        "TaskGroups": [{"Name": "group", "Count": rng.randint(1, 2), "Tasks": [task]}],
    }
