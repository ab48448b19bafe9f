"""The jobs that the simulated clients submit. The metadata `submission` identifies each request."""

from __future__ import annotations

from random import Random
from typing import Final

from orch.model.regions.multiregion import FAIL_ALL, FAIL_LOCAL
from orch.model.values import SECOND, Json
from orch.sim.regions.region import NODES, START_ERROR

REGIONS: Final = ("ap", "eu", "us")
SERVICES: Final = ("api", "web")


def service(rng: Random, number: int) -> Json:
    """A multi-region service. Some cannot start, anywhere or in one region, and some do not fit in one region."""
    regions: list[dict[str, object]] = [
        {"Name": name, "Count": rng.randint(1, 2)} for name in rng.sample(REGIONS, len(REGIONS))
    ]
    config = {START_ERROR: "broken"} if rng.random() < 0.1 else {}
    if (trouble := rng.random()) < 0.3:
        at = rng.randrange(len(regions))
        if trouble < 0.2:
            regions[at]["Meta"] = {START_ERROR: "broken"}
        if trouble >= 0.1:
            regions[at - 1]["Count"] = NODES + 1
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
