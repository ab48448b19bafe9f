"""Whole applications, and what operators do to them while they run."""

from __future__ import annotations

import base64
import json
import sys
from urllib.parse import quote

from tests.scenarios.jobs import (
    PORT,
    POSTSTART,
    POSTSTOP,
    PRESTART,
    SIDECAR,
    scenario,
    serve,
    wait_for,
    web_server,
)
from tests.support.marks import needs_isolation, needs_root
from tests.support.scenarios import FOREVER, NO_RETRY, ApiError, Run, block, task

QUICK_UPDATE = block("update", min_healthy_time="100ms")
RETRY = block("restart", attempts=3, delay="100ms", interval="1h")
SERVICE = block("service", name="@JOB@", provider="nomad", port="http")


@scenario
def trainer_resumes_from_its_checkpoint(run: Run) -> None:
    script = "n=$(cat local/step 2>/dev/null || echo 0); echo from $n; echo $((n + 1)) >local/step; [ $n = 2 ]"
    run.group("batch", RETRY, task("main", script))
    run.finished()
    run.until(lambda: run.logs().splitlines() == ["from 0", "from 1", "from 2"], "one log across the restarts")


@scenario
def workers_find_their_coordinator_in_another_group(run: Run) -> None:
    data = '{{ range nomadService "@JOB@" }}MASTER={{ .Address }}:{{ .Port }}{{ end }}'
    found = block("template", data=data, destination="local/env", env=True, splay="0s")
    script = f'[ -z "$MASTER" ] || echo $MASTER >>@DIR@/out; {FOREVER}'
    workers = block('group "workers"', task("worker", script, found), count=2)
    run.group("service", PORT, SERVICE, task("main", f"echo $NOMAD_ADDR_http >@DIR@/master; {FOREVER}"), job=workers)
    assert run.lines(2) == run.lines(1, "master") * 2


@scenario
def poststart_task_warms_up_the_server(run: Run) -> None:
    warm = "until curl -sf -o /dev/null -w '%{http_code}' http://$NOMAD_ADDR_http/200 >local/code; do sleep 0.2; done"
    script = warm.replace("%{", "%%{") + "; cat local/code >>@DIR@/out"
    run.group("service", PORT, task("main", web_server(run)), task("warm", script, POSTSTART))
    assert run.lines(1) == ["200"]


@scenario
def parallel_init_tasks_all_finish_first(run: Run) -> None:
    inits = [task(f"init-{n}", f"sleep 0.{3 * n}; touch $NOMAD_ALLOC_DIR/data/{n}", PRESTART) for n in range(3)]
    run.group("batch", *inits, task("main", "echo $(ls $NOMAD_ALLOC_DIR/data)"))
    assert run.output() == "0 1 2"


@scenario
def flaky_init_task_is_retried_before_main(run: Run) -> None:
    init = task("init", "echo init >>@DIR@/out; [ $(wc -l <@DIR@/out) = 2 ]", PRESTART)
    run.group("service", RETRY, init, task("main", serve("main")))
    assert run.lines(3) == ["init", "init", "start main"]


@scenario
def dead_sidecar_fails_the_batch_job(run: Run) -> None:
    sidecar = task("tunnel", "until [ -s @DIR@/out ]; do sleep 0.1; done; false", SIDECAR)
    run.group("batch", NO_RETRY, sidecar, task("main", serve("main")))
    assert (run.finished()["ClientStatus"], run.lines()) == ("failed", ["start main", "stop main"])


@scenario
def poststart_sidecar_stops_after_the_main_task(run: Run) -> None:
    exporter = task("exporter", serve("exporter"), block("lifecycle", hook="poststart", sidecar=True))
    run.group("service", exporter, task("main", serve("main", "sleep 0.5")))
    run.lines(2)
    run.stop()
    assert run.lines(4)[2:] == ["stop main", "stop exporter"]


@scenario
def batch_group_waits_for_its_slowest_task(run: Run) -> None:
    run.group("batch", task("quick", "true"), task("main", f"{wait_for('go')}; echo done"))
    run.until(lambda: (run.state("quick")["State"], run.state()["State"]) == ("dead", "running"))
    assert run.alloc()["ClientStatus"] == "running"
    run.touch("go")
    assert run.output() == "done"


@scenario
def poststop_uploads_results_with_a_secret_after_a_stop(run: Run) -> None:
    run.variable({"key": "upload-key"})
    data = '{{ with nomadVar "nomad/jobs/@JOB@" }}{{ .key }}{{ end }}'
    script = "echo $(cat secrets/key) $(cat $NOMAD_ALLOC_DIR/data/result) >>@DIR@/out"
    upload = task("upload", script, POSTSTOP + block("template", data=data, destination="secrets/key"))
    run.group("service", task("main", serve("main", "echo model >$NOMAD_ALLOC_DIR/data/result")), upload)
    run.lines(1)
    run.stop()
    assert run.lines(3)[2] == "upload-key model"


@scenario
def stopped_job_starts_again_when_resubmitted(run: Run) -> None:
    run.group("service", task("main", serve("main")))
    run.lines(1)
    run.stop()
    run.finished()
    run.group("service", task("main", serve("main")))
    assert run.lines(3) == ["start main", "stop main", "start main"]


@scenario
def purged_job_still_gets_its_stop_signal(run: Run) -> None:
    run.group("service", task("main", serve("main", "sleep 1")))
    run.lines(1)
    run.stop("?purge=true")
    assert run.lines(2) == ["start main", "stop main"]


@scenario
def scale_to_zero_and_back(run: Run) -> None:
    run.group("service", block("update", max_parallel=0), task("main", serve("main")))
    for count, lines in ((0, 1), (1, 2)):
        run.lines(lines)
        run.put("job/@JOB@/scale", {"Target": {"Group": "g"}, "Count": count})
    assert run.lines(3) == ["start main", "stop main", "start main"]


@scenario
def revert_runs_the_old_version(run: Run) -> None:
    run.group("service", QUICK_UPDATE, task("main", serve("v0")))
    run.lines(1)
    run.group("service", QUICK_UPDATE, task("main", serve("v1")))
    run.lines(3)
    run.put("job/@JOB@/revert", {"JobID": run.job, "JobVersion": 0})
    assert run.lines(5)[3:] == ["stop v1", "start v0"]


@scenario
def new_kill_signal_applies_without_a_restart(run: Run) -> None:
    script = f"trap 'echo usr2 >>@DIR@/out; exit' USR2; {serve('main')}"
    run.group("service", QUICK_UPDATE, task("main", script))
    run.lines(1)
    run.group("service", QUICK_UPDATE, task("main", script, 'kill_signal = "SIGUSR2"'))
    run.until(lambda: (run.alloc()["JobVersion"], run.get("job/@JOB@/deployment")["Status"]) == (1, "successful"))
    run.stop()
    assert run.lines(2) == ["start main", "usr2"]


@scenario
def changing_one_group_leaves_the_other_alone(run: Run) -> None:
    def submit(version: str) -> None:
        database = block('group "db"', QUICK_UPDATE, task("db", f"echo db >>@DIR@/db; {FOREVER}"))
        run.group("service", QUICK_UPDATE, task("main", serve(version)), job=database)

    submit("v1")
    run.lines(1)
    run.lines(1, "db")
    submit("v2")
    assert (run.lines(3)[1:], len(run.allocs()), run.lines(1, "db")) == (["stop v1", "start v2"], 3, ["db"])


@scenario
def restarted_server_keeps_its_port(run: Run) -> None:
    run.group("service", PORT, SERVICE, task("main", f"echo $NOMAD_PORT_http >>@DIR@/out; {web_server(run)}"))
    run.lines(1)
    run.alloc("running")
    run.restart()
    first, second = run.lines(2)
    assert first == second == str(run.until(run.services)[0]["Port"])


@scenario
def secrets_survive_a_task_restart(run: Run) -> None:
    run.group("batch", RETRY, task("main", "cat secrets/key || { echo generated >secrets/key; false; }"))
    assert run.output() == "generated"


@scenario
def operator_reads_files_but_not_secrets(run: Run) -> None:
    run.group("service", task("main", f"echo report >local/r; echo key >secrets/k; {serve('main')}"))
    run.lines(1)
    alloc = run.alloc("running")["ID"]
    assert run.request("GET", f"client/fs/cat/{alloc}?path=main/local/r") == b"report\n"
    for path, error in (("main/secrets/k", "does not serve"), ("../../client-id", "leads outside")):
        try:
            response = run.request("GET", f"client/fs/cat/{alloc}?path={path}").decode()
        except ApiError as denied:
            response = str(denied)
        assert error in response


@scenario
def binary_output_and_a_missing_newline_reach_the_log(run: Run) -> None:
    run.group("batch", task("main", r"printf 'a\0\377\r50%%'"))
    path = f"client/fs/logs/{run.finished()['ID']}?task=main&type=stdout&plain=true"
    assert run.until(lambda: run.request("GET", path)) == b"a\0\xff\r50%"


@scenario
def stdin_is_empty_and_is_no_terminal(run: Run) -> None:
    run.group("batch", task("main", "[ -t 0 ] || [ -t 1 ] || echo $(wc -c) bytes"))
    assert run.output() == "0 bytes"


@scenario
def crash_by_signal_is_reported(run: Run) -> None:
    run.group("batch", NO_RETRY, task("main", "ulimit -c 0; kill -SEGV $$"))
    run.finished()
    [exited] = [one for one in run.state()["Events"] if one["Type"] == "Terminated"]
    assert (exited["ExitCode"], exited["Signal"]) == (139, 11)


@scenario
def broken_pipe_kills_the_writer_quietly(run: Run) -> None:
    run.group("batch", task("main", "yes 2>local/err | head -1; wc -c <local/err"))
    assert run.output().split() == ["y", "0"]


@scenario
def python_multiprocessing_works(run: Run) -> None:
    code = "import multiprocessing as m; print(sum(m.Pool(2).map(abs, range(-3, 0))))"
    run.group("batch", task("main", f"{sys.executable} -I -c '{code}'", resources="memory = 200"))
    assert run.output() == "6"


@scenario
def names_with_spaces_and_dots_work(run: Run) -> None:
    group = block(
        'group "ETL stage.1"', task("load data.v2", 'echo "$NOMAD_GROUP_NAME/$NOMAD_TASK_NAME/$NOMAD_ALLOC_INDEX"')
    )
    run.submit(block('job "@JOB@"', group, type="batch"))
    assert run.output(quote("load data.v2")) == "ETL stage.1/load data.v2/0"


@scenario
def task_outside_a_group_gets_a_group_of_its_name(run: Run) -> None:
    run.submit(block('job "@JOB@"', task("main", "echo $NOMAD_GROUP_NAME"), type="batch"))
    assert run.output() == "main"


@scenario
def heredoc_config_uses_hcl_and_runtime_values(run: Run) -> None:
    template = """template {
      destination = "local/app.json"
      data = <<-EOT
        {"workers": ${max(2, 3)}, "port": {{ env "NOMAD_PORT_http" }}, "rack": "{{ env "meta.rack" }}"}
      EOT
    }"""
    run.group("batch", PORT, task("main", "cat local/app.json", template))
    seen = json.loads(run.output())
    assert (seen["workers"], seen["rack"], seen["port"] >= 20000) == (3, "r1", True)


@scenario
def dispatch_is_idempotent_and_keeps_binary_payloads(run: Run) -> None:
    main = task("main", "od -An -tx1 local/in", block("dispatch_payload", file="in"))
    run.group("batch", main, job=block("parameterized", payload="optional"))
    body = {"Payload": base64.b64encode(b"\0\xff\n").decode()}
    first, second = (run.put("job/@JOB@/dispatch?idempotency_token=t", body)["DispatchedJobID"] for _ in range(2))
    assert (first, run.output(job=quote(first, safe=""))) == (second, "00 ff 0a")


@scenario
def system_job_update_replaces_its_task(run: Run) -> None:
    run.group("system", task("main", serve("v1")))
    run.lines(1)
    run.group("system", task("main", serve("v2")))
    assert sorted(run.lines(3)[1:]) == ["start v2", "stop v1"]


@scenario
def running_task_reports_its_memory(run: Run) -> None:
    run.group("service", task("main", FOREVER))
    path = f"client/allocation/{run.alloc('running')['ID']}/stats"
    run.until(lambda: ((run.get(path)["Tasks"] or {}).get("main") or {}).get("ResourceUsage"), "statistics")
    run.until(lambda: any(run.get(path)["ResourceUsage"]["MemoryStats"][name] for name in ("RSS", "Usage")))


@scenario
@needs_root
def root_init_task_prepares_a_directory_for_an_unprivileged_task(run: Run) -> None:
    init = task("init", "install -d -o daemon -m 700 $NOMAD_ALLOC_DIR/data/db", PRESTART)
    conf = block("template", data="conf", destination="secrets/conf")
    script = "touch $NOMAD_ALLOC_DIR/data/db/x && cat secrets/conf"
    run.group("batch", NO_RETRY, init, task("main", script, f'user = "daemon"\n{conf}'))
    assert run.output() == "conf"


@scenario
@needs_isolation
def exec_and_raw_exec_tasks_share_the_allocation_directory(run: Run) -> None:
    init = task("init", "echo shared >$NOMAD_ALLOC_DIR/data/f", PRESTART)
    conf = block("template", data='{{ env "NOMAD_ALLOC_DIR" }}\n', destination="${NOMAD_SECRETS_DIR}/conf")
    run.group("batch", NO_RETRY, init, task("main", "cat /alloc/data/f /secrets/conf", conf, driver="exec"))
    assert run.output().split() == ["shared", "/alloc"]


@scenario
@needs_isolation
def exec_task_is_pinned_to_its_reserved_core(run: Run) -> None:
    script = "echo $NOMAD_CPU_CORES; grep Cpus_allowed_list /proc/self/status | cut -f2"
    run.group("batch", NO_RETRY, task("main", script, driver="exec", resources="cores = 1\nmemory = 64"))
    given, allowed = run.output().split()
    assert given == allowed and given.isdecimal()
