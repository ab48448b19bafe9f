"""A service job for `SmallWorld`, and its live allocations."""

from __future__ import annotations

from typing import Any

from orch.model.values import SECOND
from tests.support.small_world import SmallWorld


def job(job_id: str, count: int, *, command: str = "a", canary: int = 0, **more: Any) -> dict[str, Any]:
    update = {
        "MaxParallel": 1, "MinHealthyTime": SECOND, "HealthyDeadline": 20 * SECOND, "ProgressDeadline": 40 * SECOND,
        "AutoRevert": True, "Canary": canary, "AutoPromote": canary > 0,
    }  # fmt: skip
    config = {"command": command, **more.pop("config", {})}
    task = {"Name": "t", "Driver": "mock_driver", "Config": config, "Resources": {"CPU": 100, "MemoryMB": 10}}
    group = {"Name": "g", "Count": count, "Tasks": [task], "Update": update, "Migrate": {"MaxParallel": 1}}
    group |= {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}} | more.pop("group", {})
    return {"ID": job_id, "Type": "service", "TaskGroups": [group], **more}


def live(world: SmallWorld, job_id: str = "web") -> list[Any]:
    return [
        alloc for alloc in world.store.snapshot().allocs_by_job("default", job_id)
        if not alloc.is_terminal and alloc.client_status == "running"
    ]  # fmt: skip
