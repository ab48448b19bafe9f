"""Placement, deployments, and periodic and dispatched jobs."""

from __future__ import annotations

import base64
from typing import Any
from urllib.parse import quote

import pytest

from tests.scenarios.jobs import PORT, SECOND, scenario, serve, time_of
from tests.support.ports import free_port
from tests.support.scenarios import FOREVER, ApiError, Run, block, task


def deployment(run: Run, status: str, version: int = 0) -> Any:
    def find() -> Any:
        found = run.get("job/@JOB@/deployments")
        return next((one for one in found if (one["JobVersion"], one["Status"]) == (version, status)), None)

    return run.until(find, f"a {status} deployment of version {version}")


def failure(run: Run, registered: Any) -> Any:
    """Why the evaluation of a registration could not place group `g`."""
    return run.until(lambda: run.get(f"evaluation/{registered['EvalID']}").get("FailedTGAllocs"), "a failure")["g"]


def child(response: Any) -> str:
    return quote(response["DispatchedJobID"], safe="")


@scenario
def rolling_update_replaces_one_at_a_time(run: Run) -> None:
    update = block("update", max_parallel=1, min_healthy_time="1s", health_check="task_states")
    run.group("service", "count = 2", task("main", serve("v1")), job=update)
    deployment(run, "successful")
    run.group("service", "count = 2", task("main", serve("v2")), job=update)
    deployment(run, "successful", 1)
    assert run.lines(6)[2:] == ["stop v1", "start v2", "stop v1", "start v2"]
    first, second = run.allocs()[2:]
    assert second["CreateTime"] - time_of(run, "main", "Started", first) >= SECOND


@scenario
def canary_has_its_tags_until_it_is_promoted(run: Run) -> None:
    def submit(version: str) -> None:
        service = block("service", name="@JOB@", provider="nomad", tags=["live"], canary_tags=["canary"])
        run.group("service", block("update", canary=1, min_healthy_time="100ms"), service, task("main", serve(version)))

    def tags() -> list[str]:
        return sorted(tag for one in run.services() for tag in one["Tags"])

    submit("v1")
    deployment(run, "successful")
    submit("v2")
    run.until(lambda: deployment(run, "running", 1)["TaskGroups"]["g"]["HealthyAllocs"], "a healthy canary")
    run.until(lambda: tags() == ["canary", "live"])
    rollout = deployment(run, "running", 1)["ID"]
    run.put(f"deployment/promote/{rollout}", {"DeploymentID": rollout, "All": True})
    run.until(lambda: tags() == ["live"], "the promotion")
    assert run.lines(3) == ["start v1", "start v2", "stop v1"]


@scenario
def blue_green_promotes_itself(run: Run) -> None:
    update = block("update", canary=2, max_parallel=2, auto_promote=True, min_healthy_time="500ms")
    run.group("service", "count = 2", update, task("main", serve("blue")))
    deployment(run, "successful")
    run.group("service", "count = 2", update, task("main", serve("green")))
    assert run.lines(6)[2:] == ["start green", "start green", "stop blue", "stop blue"]


@scenario
def unhealthy_version_is_reverted(run: Run) -> None:
    update = block("update", auto_revert=True, min_healthy_time="100ms", healthy_deadline="3s", progress_deadline="6s")
    run.group("service", PORT, block("update", auto_revert=True, min_healthy_time="100ms"), task("main", serve("good")))
    deployment(run, "successful")
    check = block("check", type="tcp", interval="1s", timeout="1s")
    service = block("service", check, name="@JOB@", provider="nomad", port="http")
    run.group("service", PORT, update, task("main", serve("bad"), service))
    deployment(run, "failed", 1)
    deployment(run, "successful", 2)
    run.until(lambda: run.lines()[-1] == "start good")


@scenario
def manual_health_waits_for_the_operator(run: Run) -> None:
    run.group("service", block("update", health_check="manual", min_healthy_time="1ms"), task("main", FOREVER))
    alloc, rollout = run.alloc("running"), deployment(run, "running")["ID"]
    assert not (alloc["DeploymentStatus"] or {}).get("Healthy")
    run.put(f"deployment/allocation-health/{rollout}", {"DeploymentID": rollout, "HealthyAllocationIDs": [alloc["ID"]]})
    deployment(run, "successful")


@scenario
def scaling_respects_its_limits(run: Run) -> None:
    scaling = block("scaling", block("policy", cooldown="1m"), min=1, max=2, enabled=False, type="horizontal")
    run.group("service", block("update", min_healthy_time="100ms"), scaling, task("main", serve("main")))
    deployment(run, "successful")
    for count in (0, 3):
        with pytest.raises(ApiError, match=r"scaling policy.s (min of 1|max of 2)"):
            run.put("job/@JOB@/scale", {"Target": {"Group": "g"}, "Count": count})
    run.put("job/@JOB@/scale", {"Target": {"Group": "g"}, "Count": 2})
    assert run.lines(2) == ["start main"] * 2
    [listed] = run.get("scaling/policies?job=@JOB@")
    policy = run.get(f"scaling/policy/{listed['ID']}")
    assert (policy["Policy"], policy["Enabled"], policy["Type"]) == ({"cooldown": "1m"}, False, "horizontal")


@scenario
def resubmitting_the_same_batch_job_runs_nothing(run: Run) -> None:
    run.group("batch", task("main", "echo ran >>@DIR@/out"))
    run.finished()
    again = run.group("batch", task("main", "echo ran >>@DIR@/out"))["EvalID"]
    run.until(lambda: not again or run.get(f"evaluation/{again}")["Status"] == "complete")
    assert len(run.allocs()) == 1
    run.group("batch", task("main", "echo ran >>@DIR@/out"), job=block("meta", run="2"))
    assert run.lines(2) == ["ran", "ran"]


@scenario
def dispatch_worker_gets_its_payload_and_meta(run: Run) -> None:
    script = (
        'cat local/in/request.json; echo " $NOMAD_META_video/$NOMAD_META_codec/$NOMAD_META_note/$NOMAD_JOB_PARENT_ID"'
    )
    parameters = block("parameterized", payload="required", meta_required=["video"], meta_optional=["codec", "note"])
    main = task("main", script, block("dispatch_payload", file="in/request.json"))
    run.group("batch", main, job=parameters + block("meta", codec="h264"))
    payload = base64.b64encode(b"{}").decode()
    for wrong in (
        {"Meta": {"video": "a"}},
        {"Payload": payload},
        {"Payload": payload, "Meta": {"video": "a", "x": "y"}},
    ):
        with pytest.raises(ApiError):
            run.put("job/@JOB@/dispatch", wrong)
    dispatched = run.put("job/@JOB@/dispatch", {"Payload": payload, "Meta": {"video": "a b.mp4"}})
    assert run.output(job=child(dispatched)) == f"{{}} a b.mp4/h264//{run.job}"


@scenario
def dispatched_job_reads_its_parent_s_variable(run: Run) -> None:
    run.variable({"v": "shared"})
    data = '{{ with nomadVar (printf "nomad/jobs/%s" (env "NOMAD_JOB_PARENT_ID")) }}{{ .v }}{{ end }}'
    main = task("main", "cat local/v", block("template", data=data, destination="local/v"))
    run.group("batch", main, job="parameterized {}")
    assert run.output(job=child(run.put("job/@JOB@/dispatch"))) == "shared"


@scenario
def cron_backup_runs_on_schedule_without_overlap(run: Run) -> None:
    periodic = block("periodic", crons=["*/2 * * * * * *"], prohibit_overlap=True)
    run.group("batch", task("main", "echo start >>@DIR@/out; sleep 3; echo end >>@DIR@/out"), job=periodic)
    assert run.lines(3)[:3] == ["start", "end", "start"]


@scenario
def forced_periodic_launch_runs_at_once(run: Run) -> None:
    main = task("main", "echo $NOMAD_JOB_ID >>@DIR@/out")
    run.group("batch", main, job=block("periodic", cron="0 3 1 1 *", time_zone="Asia/Tokyo"))
    plan = run.put("job/@JOB@/plan", {"Job": run.get("job/@JOB@")})
    assert plan["NextPeriodicLaunch"][4:] in ("-01-01T03:00:00+09:00", "-12-31T18:00:00Z")
    run.put("job/@JOB@/periodic/force")
    assert run.lines(1)[0].startswith(f"{run.job}/periodic-")


@scenario
def disabled_periodic_job_cannot_be_launched(run: Run) -> None:
    run.group("batch", task("main", "true"), job=block("periodic", crons=["* * * * * * *"], enabled=False))
    with pytest.raises(ApiError):
        run.put("job/@JOB@/periodic/force")
    assert [job["ID"] for job in run.get("jobs?prefix=@JOB@")] == [run.job]


@scenario
def system_and_sysbatch_jobs_run_once_on_the_node(run: Run) -> None:
    run.group("system", task("main", serve("agent")))
    run.group("sysbatch", task("main", "echo patched"), suffix="-patch")
    assert (run.lines(1), run.output(job="@JOB@-patch"), len(run.allocs())) == (["start agent"], "patched", 1)


@scenario
def constraints_of_every_level_filter_nodes(run: Run) -> None:
    met = block("constraint", attribute="${meta.rack}", operator="regexp", value="^r[0-9]$")
    unmet = block("constraint", attribute="${meta.rack}", operator="!=", value="r1")
    run.group("batch", met, task("main", "echo placed", met), job=met)
    assert run.output() == "placed"
    for registered in (
        run.group("batch", task("main", "true"), job=unmet, suffix="-job"),
        run.group("batch", unmet, task("main", "true"), suffix="-group"),
        run.group("batch", task("main", "true", unmet), suffix="-task"),
    ):
        assert failure(run, registered)["ConstraintFiltered"] == {"${meta.rack} != r1": 1}


@scenario
def datacenters_and_node_pool_choose_the_nodes(run: Run) -> None:
    run.put("node/pool/@JOB@", {"Name": run.job})
    run.group("batch", task("main", "echo placed"), job='datacenters = ["dc*"]')
    assert run.output() == "placed"
    for suffix, setting in (("-dc", 'datacenters = ["west"]'), ("-pool", 'node_pool = "@JOB@"')):
        assert failure(run, run.group("batch", task("main", "true"), job=setting, suffix=suffix))["NodesEvaluated"] == 0


@scenario
def affinities_of_every_level_score_the_node(run: Run) -> None:
    def affinity(value: str, weight: int) -> str:
        return block("affinity", attribute="${meta.rack}", operator="set_contains_any", value=value, weight=weight)

    main = task("main", "true", affinity("r1,r2", 10))
    run.group("batch", affinity("r9", 60), main, job=affinity("r1", 30))
    [scores] = run.get(f"allocation/{run.alloc()['ID']}")["Metrics"]["ScoreMetaData"]
    assert scores["Scores"]["node-affinity"] == pytest.approx(0.4)


@scenario
def spread_targets_score_the_node(run: Run) -> None:
    def spread(attribute: str, value: str, percent: int, weight: int) -> str:
        return block("spread", block(f'target "{value}"', percent=percent), attribute=attribute, weight=weight)

    by_rack, by_datacenter = spread("${meta.rack}", "r1", 50, 75), spread("${node.datacenter}", "dc1", 100, 25)
    run.group("batch", by_rack, task("main", "true"), job=by_datacenter)
    [scores] = run.get(f"allocation/{run.alloc()['ID']}")["Metrics"]["ScoreMetaData"]
    assert scores["Scores"]["allocation-spread"] == pytest.approx(-0.75)  # twice the rack's share, at 3/4 of the weight


@scenario
def static_port_blocks_a_second_job_until_the_first_stops(run: Run) -> None:
    network = block("network", block('port "http"', static=free_port()))
    failure(run, run.group("service", "count = 9", network, task("main", FOREVER)))  # one for each address
    blocked = failure(run, run.group("service", network, task("main", serve("second")), suffix="-2"))
    assert "port collision" in str(blocked["DimensionExhausted"])
    run.stop()
    assert run.lines(1) == ["start second"]


@scenario
def ignore_collision_shares_a_static_port(run: Run) -> None:
    network = block("network", block('port "http"', static=free_port(), ignore_collision=True))
    run.group("service", "count = 3", network, task("main", serve("main")))
    assert run.lines(3) == ["start main"] * 3


@scenario
def job_runs_in_its_namespace_with_its_priority(run: Run) -> None:
    run.put("namespace/@JOB@", {"Name": run.job})
    main = task("main", "echo $NOMAD_NAMESPACE >@DIR@/out")
    registered = run.group("batch", main, job='namespace = "@JOB@"\npriority = 73')
    assert run.lines(1) == [run.job]
    assert run.get(f"evaluation/{registered['EvalID']}?namespace=@JOB@")["Priority"] == 73
    assert run.get("jobs?prefix=@JOB@") == []


@scenario
def actions_and_links_are_offered_to_clients(run: Run) -> None:
    action = block('action "flush"', command="/bin/echo", args=["flushed"])
    ui = block("ui", block("link", label="Runbook", url="https://example.com/r"), description="The cache")
    run.group("service", task("main", FOREVER, action), job=ui)
    assert [(one["Name"], one["Command"], one["Args"]) for one in run.get("job/@JOB@/actions")] == [
        ("flush", "/bin/echo", ["flushed"])
    ]
    shown = run.get("job/@JOB@")["UI"]
    assert (shown["Description"], *shown["Links"][0].values()) == ("The cache", "Runbook", "https://example.com/r")
