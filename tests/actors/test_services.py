"""Services with health checks, from the job file to the deployment that waits for them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until

pytestmark = pytest.mark.slow

SECOND = 1_000_000_000


def web(script: str, *, provider: str, check: dict[str, Any]) -> dict[str, Any]:
    """A job whose update waits for its service's check."""
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/sh", "args": ["-c", script]},
        "Resources": {"CPU": 20, "MemoryMB": 16},
        "RestartPolicy": {"Attempts": 5, "Delay": SECOND, "Interval": 600 * SECOND, "Mode": "fail"},
    }
    check = {"Name": "ready", "Interval": SECOND, "Timeout": SECOND, "TaskName": "main", **check}
    service = {"Name": "web", "Provider": provider, "PortLabel": "http", "TaskName": "main", "Checks": [check]}
    group = {
        "Name": "g",
        "Tasks": [task],
        "Services": [service],
        "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
        "Update": {"MinHealthyTime": SECOND // 2, "HealthyDeadline": 20 * SECOND, "ProgressDeadline": 30 * SECOND},
    }
    return {"ID": "web", "Type": "service", "TaskGroups": [group]}


def deployment(cluster: LocalCluster) -> str:
    """Status of the newest deployment."""
    found = sorted(cluster.server.state().deployments(), key=lambda one: one.create_index)
    return found[-1].status if found else ""


async def test_a_script_check_gates_a_deployment_and_restarts_its_task_on_failure(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, options={"services.stand_in_for_consul": "1"}) as cluster:
        check = {"Type": "script", "Command": "/bin/sh", "Args": ["-c", "test -e $NOMAD_TASK_DIR/ready"]}
        check["CheckRestart"] = {"Limit": 2, "Grace": SECOND}
        script = "echo up; touch $NOMAD_TASK_DIR/ready; exec sleep 600"
        await ask(cluster.server, "job.register", {"Job": web(script, provider="consul", check=check)})
        await until(lambda: deployment(cluster) == "successful")
        (alloc,) = cluster.server.state().allocs_by_job("default", "web")
        (service,) = cluster.server.state().services_by_name("default", "web")
        assert service.alloc_id == alloc.id

        (tmp_path / "n1" / "alloc" / alloc.id / "main" / "local" / "ready").unlink()

        def restarted() -> bool:
            (now,) = cluster.server.state().allocs_by_job("default", "web")
            main = now.task_states["main"]
            return main.restarts == 1 and main.state == "running"

        await until(restarted)
        (alloc,) = cluster.server.state().allocs_by_job("default", "web")
        events = [event.display_message for event in alloc.task_states["main"].events]
        assert 'healthcheck: check "ready" unhealthy' in events


async def test_a_deployment_fails_when_its_check_never_passes(tmp_path: Path) -> None:
    async with local_cluster(tmp_path) as cluster:
        job = web("exec sleep 600", provider="nomad", check={"Type": "tcp"})
        job["TaskGroups"][0]["Update"] |= {"HealthyDeadline": 2 * SECOND, "ProgressDeadline": 0}
        await ask(cluster.server, "job.register", {"Job": job})
        await until(lambda: deployment(cluster) == "failed")
        (alloc,) = cluster.server.state().allocs_by_job("default", "web")
        assert alloc.deployment_status is not None
        assert alloc.deployment_status.healthy is False
