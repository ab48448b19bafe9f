"""Jobs that change or are interrupted at awkward moments."""

from __future__ import annotations

import base64
import json
from typing import Any
from urllib.parse import quote

from tests.scenarios.jobs import PORT, POSTSTART, POSTSTOP, PRESTART, SIDECAR, scenario, serve, wait_for, web_server
from tests.scenarios.jobs.files import QUICK_UPDATE, VALUE, file_server, template
from tests.scenarios.jobs.scheduling import deployment
from tests.scenarios.jobs.services import check, service, settled_checks
from tests.support.scenarios import FOREVER, NO_RETRY, Run, block, task

RETRY = block("restart", attempts=3, delay="100ms", interval="1h")


def running(run: Run, name: str = "main") -> Any:
    return run.until(lambda: run.state(name)["State"] == "running" and run.alloc(), f"task {name} to run")


@scenario
def stop_while_a_template_waits_ends_the_allocation(run: Run) -> None:
    run.group("service", task("main", serve("main"), template()))
    run.until(lambda: "Template" in run.events())
    run.stop()
    run.finished()
    assert run.lines() == []


@scenario
def stop_during_the_restart_delay_runs_poststop(run: Run) -> None:
    policy = block("restart", attempts=2, delay="10m", interval="1h")
    run.group("service", policy, task("main", "false"), task("cleanup", "echo cleanup >>@DIR@/out", POSTSTOP))
    run.until(lambda: "Restarting" in run.events())
    run.stop()
    assert run.lines(1) == ["cleanup"]


@scenario
def fixed_version_replaces_a_crash_loop(run: Run) -> None:
    policy = block("restart", attempts=2, delay="10m", interval="1h")
    run.group("service", policy, QUICK_UPDATE, task("main", "false"))
    run.until(lambda: "Restarting" in run.events())
    run.group("service", policy, QUICK_UPDATE, task("main", serve("fixed")))
    deployment(run, "successful", 1)
    assert run.lines(1) == ["start fixed"]


@scenario
def nonzero_exit_on_stop_is_no_failure(run: Run) -> None:
    run.group("service", NO_RETRY, task("main", serve("main", "exit 9")))
    run.lines(1)
    run.stop()
    assert (run.finished()["ClientStatus"], run.state()["Failed"]) == ("complete", False)


@scenario
def restarted_batch_task_that_exits_zero_runs_again(run: Run) -> None:
    run.group("batch", NO_RETRY, task("main", serve("main")))
    run.lines(1)
    running(run)
    run.restart()
    assert run.lines(3) == ["start main", "stop main", "start main"]


@scenario
def restarting_the_leader_leaves_its_followers_running(run: Run) -> None:
    run.group("service", task("main", serve("main"), "leader = true"), task("follower", FOREVER))
    run.lines(1)
    running(run)
    run.restart(TaskName="main")
    run.lines(3)
    run.until(lambda: run.state()["Restarts"] == 1)
    assert "Killing" not in run.events("follower")


@scenario
def restart_of_all_tasks_repeats_poststart(run: Run) -> None:
    run.group("service", task("main", FOREVER), task("announce", "echo announce >>@DIR@/out", POSTSTART))
    run.until(lambda: run.state("announce")["State"] == "dead")
    run.restart(AllTasks=True)
    assert run.lines(2) == ["announce"] * 2


@scenario
def main_task_restart_does_not_repeat_poststart(run: Run) -> None:
    main = task("main", f"[ -e local/ran ] || {{ touch local/ran; {wait_for('out')}; exit 1; }}; {serve('again')}")
    run.group("service", RETRY, main, task("announce", "echo announce >>@DIR@/out", POSTSTART))
    assert run.lines(2) == ["announce", "start again"]
    run.until(lambda: run.state()["Restarts"] == 1)
    assert run.state("announce")["Restarts"] == 0


@scenario
def poststop_task_is_retried(run: Run) -> None:
    upload = task("upload", "echo try >>@DIR@/out; [ $(wc -l <@DIR@/out) = 2 ]", POSTSTOP)
    run.group("batch", RETRY, task("main", "true"), upload)
    assert (run.finished()["ClientStatus"], run.lines()) == ("complete", ["try", "try"])


@scenario
def replacement_waits_for_the_old_poststop_task(run: Run) -> None:
    unlock = task("unlock", "sleep 1; echo unlock >>@DIR@/out", POSTSTOP)
    run.group("service", QUICK_UPDATE, task("main", serve("v1")), unlock)
    run.lines(1)
    run.group("service", QUICK_UPDATE, task("main", serve("v2")), unlock)
    assert run.lines(4)[:4] == ["start v1", "stop v1", "unlock", "start v2"]


@scenario
def deployment_with_init_and_cleanup_tasks_succeeds(run: Run) -> None:
    helpers = task("init", "true", PRESTART), task("side", FOREVER, SIDECAR), task("cleanup", "true", POSTSTOP)
    run.group("service", QUICK_UPDATE, *helpers, task("main", FOREVER))
    assert deployment(run, "successful")["TaskGroups"]["g"]["HealthyAllocs"] == 1


@scenario
def deployment_waits_for_the_check_to_pass(run: Run) -> None:
    main = task("main", f"{wait_for('ready')}; {web_server(run)}")
    run.group("service", PORT, QUICK_UPDATE, service(check(path="/200"), port="http"), main)
    settled_checks(run, "failure")
    assert deployment(run, "running")["TaskGroups"]["g"]["HealthyAllocs"] == 0
    run.touch("ready")
    deployment(run, "successful")


@scenario
def corrected_check_path_applies_in_place(run: Run) -> None:
    for path, status in (("/503", "failure"), ("/200", "success")):
        run.group("service", PORT, QUICK_UPDATE, service(check(path=path), port="http"), task("main", web_server(run)))
        settled_checks(run, status)
    assert (len(run.allocs()), run.state()["Restarts"]) == (1, 0)


@scenario
def one_service_name_on_two_ports(run: Run) -> None:
    ports = block("network", 'port "http" {}', 'port "grpc" {}')
    run.group(
        "service", ports, service(port="http", tags=["h"]), service(port="grpc", tags=["g"]), task("main", FOREVER)
    )
    run.until(lambda: len(run.services()) == 2)
    assert len({one["Port"] for one in run.services()}) == 2


@scenario
def failed_allocation_leaves_the_catalog(run: Run) -> None:
    run.group("service", NO_RETRY, service(), task("main", f"{wait_for('crash')}; false", service()))
    run.until(lambda: len(run.services()) == 2)
    run.touch("crash")
    run.until(lambda: not run.services(), "the deregistration")


@scenario
def service_tag_follows_a_rotated_env_template(run: Run) -> None:
    run.variable({"v": "one"})
    run.group("service", task("main", FOREVER, template(data=f"V={VALUE}", env=True) + service(tags=["${V}"])))
    assert run.until(run.services)[0]["Tags"] == ["one"]
    run.variable({"v": "two"})
    run.until(lambda: [one["Tags"] for one in run.services()] == [["two"]], "the new tag")


@scenario
def failed_download_is_retried_by_the_restart_policy(run: Run) -> None:
    files: dict[str, bytes] = {}
    artifact = block("artifact", source=f"{file_server(run, files)}/model")
    run.group(
        "batch", block("restart", attempts=100, delay="1s", interval="1h"), task("main", "cat local/model", artifact)
    )
    run.until(lambda: "Failed Artifact Download" in run.events())
    files["model"] = b"weights"
    assert run.output() == "weights"


@scenario
def dispatch_meta_chooses_the_artifact(run: Run) -> None:
    artifact = block("artifact", source=file_server(run, {"b.txt": b"input b"}) + "/${NOMAD_META_input}.txt")
    run.group("batch", task("main", "cat local/*.txt", artifact), job=block("parameterized", meta_required=["input"]))
    dispatched = run.put("job/@JOB@/dispatch", {"Meta": {"input": "b"}})["DispatchedJobID"]
    assert run.output(job=quote(dispatched, safe="")) == "input b"


@scenario
def template_reads_the_dispatch_meta_and_the_task_reads_the_payload(run: Run) -> None:
    rendered = template(data='{{ env "NOMAD_META_user" | toUpper }}')
    main = task("main", "cat local/conf local/p", rendered + block("dispatch_payload", file="p"))
    run.group("batch", main, job=block("parameterized", meta_optional=["user"]))
    body = {"Meta": {"user": "ann"}, "Payload": base64.b64encode(b"!" * 16000).decode()}
    dispatched = run.put("job/@JOB@/dispatch", body)["DispatchedJobID"]
    assert run.output(job=quote(dispatched, safe="")) == "ANN" + "!" * 16000


@scenario
def each_task_reads_the_variable_of_its_own_path(run: Run) -> None:
    def reader(name: str) -> str:
        run.variable({"v": f"for {name}"}, f"nomad/jobs/@JOB@/g/{name}")
        return task(name, "cat local/conf", template(data=VALUE.replace("@JOB@", f"@JOB@/g/{name}")))

    run.group("batch", reader("main"), reader("other"))
    assert (run.output(), run.output("other")) == ("for main", "for other")


@scenario
def removed_group_is_stopped(run: Run) -> None:
    old = block('group "old"', QUICK_UPDATE, task("old", serve("old")))
    run.group("service", QUICK_UPDATE, task("main", FOREVER), job=old)
    run.lines(1)
    run.group("service", QUICK_UPDATE, task("main", FOREVER))
    assert (run.lines(2), len(run.allocs())) == (["start old", "stop old"], 2)


@scenario
def logs_outlive_the_task_until_the_allocation_is_collected(run: Run) -> None:
    run.group("batch", task("main", "seq 20000"))
    alloc = run.finished()
    run.until(lambda: run.logs().endswith("\n20000\n"), "the whole log")
    tail = run.request("GET", f"client/fs/logs/{alloc['ID']}?task=main&type=stdout&plain=true&origin=end&offset=6")
    assert tail == b"20000\n"
    run.request("GET", f"client/allocation/{alloc['ID']}/gc")
    run.until(lambda: "20000" not in run.logs(), "the collection")


@scenario
def large_environment_value_arrives_whole(run: Run) -> None:
    value = json.dumps({"layers": list(range(15000))})
    run.group("batch", task("main", 'printf %s "$CONFIG" | wc -c', block("env", CONFIG=value)))
    assert run.output() == str(len(value))
