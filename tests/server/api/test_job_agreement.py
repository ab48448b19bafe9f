"""Validation, planning and registration judge a job alike, whatever its size, and under the server's options."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from orch.core.operations.jobs import EvaluateJob, check_registration_open
from orch.core.state.store import StateStore
from orch.model.command import SchedulerConfigUpdate
from orch.model.errors import Forbidden, OrchError
from orch.model.scheduling.evaluation import SchedulerConfig
from orch.model.spec.load import load
from orch.sdk.client.async_client import AsyncClient
from orch.server.api.routes.job_checks import LARGE_JOB
from tests.support.cluster import local_cluster
from tests.support.secured import job_of, shell_task

OPTIONS = {"job_max_priority": "200", "job_max_count": "5", "job_default_priority": "61"}
BATCH = 'job "hcl" {\n group "g" {\n task "t" {\n driver = "raw_exec"\n config { command = "true" }\n}\n}\n}'


async def errors_of(client: AsyncClient, job: dict[str, Any]) -> set[str]:
    """The errors of the three requests; an empty string for a request that accepts the job."""
    found = {(await client.put("/v1/validate/job", {"Job": job})).data["Error"].strip()}
    for path in (f"/v1/job/{job['ID']}/plan", "/v1/jobs"):
        try:
            await client.put(path, {"Job": job})
            found.add("")
        except OrchError as error:
            found.add(str(error))
    return found


@pytest.mark.slow
async def test_validate_plan_and_run_agree_at_any_size(tmp_path: Path) -> None:
    async with (
        local_cluster(tmp_path, nodes=0, schedulers=0, http=True, server_options=OPTIONS) as cluster,
        AsyncClient(cluster.address) as client,
    ):
        for size, fields, expected in (
            (0, {"Priority": 150}, ""),
            (LARGE_JOB, {"Priority": 150}, ""),
            (0, {"group": {"Count": 6}}, "job_max_count is 5"),
            (LARGE_JOB, {"group": {"Count": 6}}, "job_max_count is 5"),
            (9 << 20, {}, "move data into artifacts"),
        ):
            errors = await errors_of(client, job_of("j", shell_task("true"), Meta={"pad": "x" * size}, **fields))
            assert len(errors) == 1, (size, errors)
            (error,) = errors
            assert expected in error and bool(error) == bool(expected), (size, fields)


async def test_a_job_without_a_priority_gets_the_servers_default(tmp_path: Path) -> None:
    async with (
        local_cluster(tmp_path, nodes=0, schedulers=0, http=True, server_options=OPTIONS) as cluster,
        AsyncClient(cluster.address) as client,
    ):
        await client.register_job(await client.parse_job(BATCH))
        await client.put("/v1/jobs", {"Job": job_of("json", shell_task("true"))})
        await client.put("/v1/jobs", {"Job": job_of("own", shell_task("true"), Priority=50)})
        await client.register_job(load(BATCH.replace("hcl", "sdk")).to_json())
        priorities = {job["ID"]: job["Priority"] for job in await client.jobs()}
        assert priorities == {"hcl": 61, "json": 61, "sdk": 61, "own": 50}


def test_a_request_without_the_management_mark_has_no_privilege() -> None:
    store = StateStore()
    store.apply(2, SchedulerConfigUpdate(config=SchedulerConfig(reject_job_registration=True)))
    check_registration_open(store.snapshot(), EvaluateJob(is_manager=True))
    with pytest.raises(Forbidden):
        check_registration_open(store.snapshot(), EvaluateJob())
