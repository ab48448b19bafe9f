"""Fields that few job files use."""

from __future__ import annotations

import subprocess

import pytest

from tests.scenarios.jobs import SECOND, scenario, serve, wait_for
from tests.support.marks import needs_isolation
from tests.support.ports import free_port
from tests.support.scenarios import FOREVER, NO_RETRY, ApiError, Run, block, task


@scenario
def job_of_another_region_is_rejected(run: Run) -> None:
    with pytest.raises(ApiError, match="No path to region"):
        run.group("batch", task("main", "true"), job='region = "elsewhere"')


@scenario
def job_level_reschedule_applies_to_its_groups(run: Run) -> None:
    def submit(suffix: str, **policy: object) -> None:
        reschedule = block("reschedule", delay="1h", delay_function="constant", **policy)
        run.group("batch", block("restart", attempts=0), task("main", "false"), job=reschedule, suffix=suffix)

    submit("", attempts=0, unlimited=True)
    submit("-never", attempts=0, unlimited=False)
    assert not run.finished("@JOB@-never").get("FollowupEvalID")
    run.until(lambda: run.finished().get("FollowupEvalID"), "the delayed evaluation")


@scenario
def attempts_are_counted_again_in_each_interval(run: Run) -> None:
    policy = block("restart", attempts=1, delay="100ms", interval="5s", mode="delay")
    run.group("service", policy, task("main", "date +%s%N >>@DIR@/out; false"))
    starts = [int(line) for line in run.lines(4)]
    received = run.state()["Events"][0]["Time"] if run.events()[0] == "Received" else run.alloc()["CreateTime"]
    assert starts[2] - received >= 4 * SECOND


@scenario
def task_scaling_policy_is_listed(run: Run) -> None:
    run.group("service", task("main", FOREVER, block('scaling "mem"', block("policy", cooldown="1m"), max=512)))
    [listed] = run.get("scaling/policies?job=@JOB@")
    assert (listed["Type"], listed["Target"]["Task"]) == ("vertical_mem", "main")


@scenario
def reserved_ports_block_is_a_static_port(run: Run) -> None:
    port = free_port()
    run.group("batch", block("network", block('reserved_ports "db"', static=port)), task("main", "echo $NOMAD_PORT_db"))
    assert run.output() == str(port)


@scenario
def distinct_hosts_keeps_replicas_apart(run: Run) -> None:
    registered = run.group(
        "service", "count = 2", block("constraint", distinct_hosts=True), task("main", serve("main"))
    )
    run.until(lambda: run.get(f"evaluation/{registered['EvalID']}").get("FailedTGAllocs"))
    assert (len(run.allocs()), run.lines(1)) == (1, ["start main"])


@scenario
@needs_isolation
def single_writer_volume_admits_one_allocation(run: Run) -> None:
    run.host_volume()
    modes = {"access_mode": "single-node-single-writer", "attachment_mode": "file-system"}
    main = task("main", FOREVER, block("volume_mount", volume="v", destination="/data"), driver="exec")
    registered = run.group("service", "count = 2", block('volume "v"', type="host", source="@JOB@", **modes), main)
    run.until(lambda: run.get(f"evaluation/{registered['EvalID']}").get("FailedTGAllocs"))
    assert len(run.allocs()) == 1


@scenario
@needs_isolation
def host_to_task_propagation_shows_later_mounts(run: Run) -> None:
    path = run.host_volume()
    (path / "late").mkdir()
    subprocess.run(["mount", "--bind", "--make-shared", path, path], check=True)
    run.cleanup.callback(subprocess.run, ["umount", "-lR", path], check=True)
    mounts = block("volume_mount", volume="v", destination="/follows", propagation_mode="host-to-task") + block(
        "volume_mount", volume="v", destination="/private"
    )
    script = f"echo >/private/up; {wait_for('go').replace('@DIR@', '/private')}; ls /follows/late /private/late"
    main = task("main", script, mounts, driver="exec")
    run.group("batch", NO_RETRY, block('volume "v"', type="host", source="@JOB@"), main)
    run.lines(1, str(path / "up"))
    subprocess.run(["mount", "-t", "tmpfs", "late", path / "late"], check=True)
    (path / "late" / "file").touch()
    (path / "go").touch()
    assert run.output().split() == ["/follows/late:", "file", "/private/late:"]


@scenario
def splay_delays_the_change_action(run: Run) -> None:
    data = '{{ with nomadVar "nomad/jobs/@JOB@" }}{{ .v }}{{ end }}'

    def main(name: str, splay: str) -> str:
        return task(name, serve(name), block("template", data=data, destination="local/v", splay=splay))

    run.variable({"v": "1"})
    run.group("service", main("prompt", "0s"), main("late", "100000h"))
    run.lines(2)
    for value, lines in (("2", 4), ("3", 6)):
        run.variable({"v": value})
        assert run.lines(lines)[-2:] == ["stop prompt", "start prompt"]
    assert "stop late" not in run.lines()


@scenario
def secret_block_waits_for_a_variable_of_another_namespace(run: Run) -> None:
    run.put("namespace/@JOB@", {"Name": run.job})
    run.variable({"v": "default"})
    secret = block('secret "s"', block("config", namespace="@JOB@"), provider="nomad", path="nomad/jobs/@JOB@")
    run.group("batch", task("main", "echo $V", secret + block("env", V="${secret.s.v}")))
    run.until(lambda: len(run.events()) > 2, "the event about the secret")
    assert run.alloc()["ClientStatus"] == "pending"
