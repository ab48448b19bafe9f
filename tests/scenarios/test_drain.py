"""The `migrate` block. A drain affects every job of its node, so it has a cluster of its own."""

from __future__ import annotations

import pytest

from tests.support.scenarios import FOREVER, Run, Scenarios, block, task

pytestmark = pytest.mark.slow
scenarios = Scenarios(nodes=2)
test_scenario = scenarios.test
SECOND = 1_000_000_000


@scenarios.add
def drain_moves_one_allocation_at_a_time(run: Run) -> None:
    first, second = (node["ID"] for node in run.get("nodes"))
    run.put(f"node/{second}/eligibility", {"NodeID": second, "Eligibility": "ineligible"})
    check = block("check", type="tcp", interval="1s", timeout="1s")
    failing = block("network", 'port "p" {}') + block("service", check, name="@JOB@", provider="nomad", port="p")
    body = ("count = 2", block("update", health_check="task_states", min_healthy_time="1ms"), task("main", FOREVER))
    run.group(
        "service",
        *body,
        failing,
        job=block("migrate", max_parallel=1, health_check="task_states", min_healthy_time="1s"),
    )
    by_checks = block("migrate", max_parallel=1, health_check="checks", min_healthy_time="1ms", healthy_deadline="2s")
    run.group("service", *body, failing, by_checks, suffix="-checks")
    for job in ("@JOB@", "@JOB@-checks"):
        run.until(lambda job=job: (run.get(f"job/{job}/deployment") or {}).get("Status") == "successful")  # type: ignore[misc]

    run.put(f"node/{second}/eligibility", {"NodeID": second, "Eligibility": "eligible"})
    run.put(f"node/{first}/drain", {"NodeID": first, "DrainSpec": {"Deadline": 3600 * SECOND}})
    for job, pause, is_healthy in (("@JOB@", SECOND, True), ("@JOB@-checks", 2 * SECOND, False)):
        run.until(lambda job=job: len(run.allocs(job)) == 4, "both replacements")  # type: ignore[misc]
        earlier, later = run.allocs(job)[2:]
        assert (earlier["NodeID"], later["NodeID"]) == (second, second)
        assert later["CreateTime"] - earlier["CreateTime"] >= pause
        assert earlier["DeploymentStatus"]["Healthy"] is is_healthy
