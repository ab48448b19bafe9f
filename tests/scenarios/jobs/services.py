"""Service registration, service discovery and health checks."""

from __future__ import annotations

from typing import Any

from tests.scenarios.jobs import PORT, POSTSTOP, PRESTART, scenario, serve, wait_for, web_server
from tests.support.scenarios import FOREVER, Run, block, task

QUICK_UPDATE = block("update", min_healthy_time="100ms")


def service(*lines: str, **attributes: Any) -> str:
    return block("service", *lines, **{"name": "@JOB@", "provider": "nomad", **attributes})


def check(*lines: str, **attributes: Any) -> str:
    return block("check", *lines, **{"type": "http", "interval": "1s", "timeout": "1s", **attributes})


def settled_checks(run: Run, *statuses: str) -> list[Any]:
    return run.until(lambda: [one["Status"] for one in run.checks()] == list(statuses) and run.checks(), "the checks")


@scenario
def service_comes_and_goes_with_its_job(run: Run) -> None:
    main = task("main", f"echo $NOMAD_ADDR_http >@DIR@/out; {FOREVER}")
    run.group("service", PORT, service(port="http", tags=["rack=${meta.rack}", "i=${NOMAD_ALLOC_INDEX}"]), main)
    [found] = run.until(run.services)
    assert ([f"{found['Address']}:{found['Port']}"], found["Tags"]) == (run.lines(1), ["rack=r1", "i=0"])
    run.stop()
    run.until(lambda: not run.services(), "the deregistration")


@scenario
def service_names_use_the_job_s_names(run: Run) -> None:
    own = service(name="${JOB}-${TASKGROUP}-${TASK}-x") + service(name="${BASE}-y") + block("service", provider="nomad")
    run.group("service", service(name="${NOMAD_JOB_NAME}-${meta.rack}"), task("main", FOREVER, own))
    for name in ("@JOB@-g-main-x", "@JOB@-g-main-y", "@JOB@-g-main", "@JOB@-r1"):
        run.until(lambda name=name: run.services(name), name)  # type: ignore[misc]


@scenario
def service_advertises_a_fixed_address(run: Run) -> None:
    run.group("service", PORT, service(port="http", address="${meta.rack}.example.com"), task("main", FOREVER))
    assert run.until(run.services)[0]["Address"] == "r1.example.com"


@scenario
def service_uses_a_port_of_its_task_s_network(run: Run) -> None:
    script = f"echo $NOMAD_PORT_http >@DIR@/out; {FOREVER}"
    run.group("service", task("main", script, service(port="http"), resources=PORT))
    assert [str(run.until(run.services)[0]["Port"])] == run.lines(1)


@scenario
def service_tag_uses_an_env_template(run: Run) -> None:
    template = block("template", data="SITE=shop.example", destination="local/env", env=True)
    run.group("service", task("main", FOREVER, template + service(tags=["host=${SITE}"])))
    assert run.until(run.services)[0]["Tags"] == ["host=shop.example"]


@scenario
def cluster_members_wait_for_their_peers(run: Run) -> None:
    data = '{{ range nomadService "@JOB@" }}{{ .Port }}\n{{ end }}'
    template = block("template", data=data, destination="local/peers", change_mode="noop")
    peers = task("peers", "until [ $(wc -l <local/peers) = 2 ]; do sleep 0.2; done", PRESTART + template)
    run.group("service", "count = 2", PORT, service(port="http"), peers, task("main", serve("main")))
    assert run.lines(2) == ["start main"] * 2


@scenario
def task_service_is_absent_while_the_task_waits_to_restart(run: Run) -> None:
    policy = block("restart", attempts=1, delay="10m", interval="1h")
    run.group("service", policy, service(name="@JOB@-group"), task("main", f"{wait_for('crash')}; false", service()))
    run.until(run.services)
    run.touch("crash")
    run.until(lambda: not run.services(), "the deregistration")
    assert len(run.services("@JOB@-group")) == 1


@scenario
def group_service_leaves_before_poststop_ends(run: Run) -> None:
    run.group("service", service(), task("main", serve("main")), task("cleanup", wait_for("end"), POSTSTOP))
    run.cleanup.callback(run.touch, "end")
    run.lines(1)
    run.until(run.services)
    run.stop()
    run.until(lambda: not run.services(), "the deregistration")


@scenario
def new_tags_apply_in_place(run: Run) -> None:
    def submit(tag: str) -> None:
        run.group("service", QUICK_UPDATE, service(tags=[tag]), service(name="@JOB@-same"), task("main", serve("main")))

    submit("v1")
    run.lines(1)
    [same] = run.until(lambda: run.services("@JOB@-same"))
    submit("v2")
    run.until(lambda: [one["Tags"] for one in run.services()] == [["v2"]], "the new tag")
    assert run.lines() == ["start main"]
    assert [one["CreateIndex"] for one in run.services("@JOB@-same")] == [same["CreateIndex"]]


@scenario
def removed_service_is_deregistered_in_place(run: Run) -> None:
    run.group("service", QUICK_UPDATE, task("main", serve("main"), service()))
    run.until(run.services)
    run.group("service", QUICK_UPDATE, task("main", serve("main")))
    run.until(lambda: not run.services(), "the deregistration")
    assert run.lines(1) == ["start main"]


@scenario
def http_check_sends_its_method_headers_and_body(run: Run) -> None:
    header = block("header", Host=["app.example"], Authorization=["Bearer ${meta.rack}"])
    wanted = check(header, name="post", path="/200?deep=1", method="POST", body='{"a": 1}')
    run.group("service", PORT, service(wanted, port="http"), task("main", web_server(run)))
    assert settled_checks(run, "success")[0]["Check"] == "post"
    assert run.lines(1, "requests")[0] == 'POST /200?deep=1 app.example Bearer r1 {"a": 1}'


@scenario
def checks_report_each_outcome(run: Run) -> None:
    checks = (
        check(name="a", path="/204"),
        check(name="b", path="/503"),
        check(name="c", type="tcp"),
        check(name="d", type="tcp", port="closed"),
        check(name="e", path="/hang"),
    )
    ports = block("network", 'port "http" {}', 'port "closed" {}')
    run.group("service", ports, service(*checks, port="http"), task("main", web_server(run)))
    results = settled_checks(run, "success", "failure", "success", "failure", "failure")
    assert results[0]["StatusCode"] == 204
    run.until(lambda: run.checks()[1].get("StatusCode") == 503)


@scenario
def http_check_follows_redirects(run: Run) -> None:
    checks = (check(name="a", path="/to/200"), check(name="b", path="/to/503"), check(name="c", path="/loop"))
    run.group("service", PORT, service(*checks, port="http"), task("main", web_server(run)))
    run.until(lambda: [one.get("StatusCode") for one in run.checks()[:2]] == [200, 503], "the final status codes")
    settled_checks(run, "success", "failure", "failure")


@scenario
def failing_check_restarts_the_task(run: Run) -> None:
    policy = block("restart", attempts=1, delay="100ms", interval="1h", mode="fail")
    failing = service(check(type="tcp"), block("check_restart", limit=2, grace="1s"), port="http")
    run.group("service", PORT, policy, block("reschedule", attempts=0, unlimited=False), task("main", FOREVER, failing))
    assert run.finished()["ClientStatus"] == "failed"
    assert run.state()["Restarts"] == 1


@scenario
def grace_period_protects_a_slow_starter(run: Run) -> None:
    slow = service(check(block("check_restart", limit=1, grace="1h"), path="/503"), port="http")
    run.group("service", PORT, task("main", web_server(run), slow))
    run.lines(3, "requests")
    assert run.state()["Restarts"] == 0


@scenario
def group_check_restarts_only_its_task_and_keeps_running(run: Run) -> None:
    policy = block("restart", attempts=10, delay="100ms", interval="1h")
    failing = service(check(block("check_restart", limit=1, grace="1s"), type="tcp"), port="http", task="main")
    run.group("service", PORT, policy, failing, task("main", FOREVER), task("other", FOREVER))
    run.until(lambda: run.state()["Restarts"] >= 2, "two restarts")
    assert run.state("other")["Restarts"] == 0


@scenario
def group_check_does_not_restart_a_long_prestart_task(run: Run) -> None:
    failing = service(check(block("check_restart", limit=1, grace="1s"), path="/503"), port="http")
    run.group("service", PORT, failing, task("init", web_server(run), PRESTART), task("main", FOREVER))
    run.lines(4, "requests")
    assert "Restart Signaled" not in run.events("init")


@scenario
def readiness_check_does_not_hold_a_deployment(run: Run) -> None:
    ignored = service(check(type="tcp"), port="http", on_update="ignore")
    also = service(check(type="tcp", on_update="ignore"), name="@JOB@-2", port="http")
    run.group("service", PORT, QUICK_UPDATE, ignored, also, task("main", FOREVER))
    run.until(lambda: (run.get("job/@JOB@/deployment") or {}).get("Status") == "successful", "the deployment")
    assert {one["Mode"] for one in run.checks()} == {"readiness"}


@scenario
def reverse_proxy_reloads_when_backends_change(run: Run) -> None:
    def backends(count: int) -> None:
        body = (f"count = {count}", PORT, QUICK_UPDATE, service(port="http"), task("main", FOREVER))
        run.group("service", *body, suffix="-app")

    data = '{{ range nomadService "@JOB@" }}server {{ .Address }}:{{ .Port }};\n{{ end }}'
    template = block(
        "template", data=data, destination="local/up", change_mode="signal", change_signal="SIGHUP", splay="0s"
    )
    show = "wc -l <local/up >>@DIR@/out"
    backends(1)
    run.until(run.services)
    run.group("service", task("main", f"trap '{show}' HUP; {show}; while :; do sleep 0.2; done", template))
    assert run.lines(1) == ["1"]
    backends(2)
    assert run.lines(2) == ["1", "2"]
    assert run.state()["Restarts"] == 0
