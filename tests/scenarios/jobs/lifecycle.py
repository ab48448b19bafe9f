"""The order in which tasks start and stop."""

from __future__ import annotations

import sys

from tests.scenarios.jobs import POSTSTART, POSTSTOP, PRESTART, SECOND, SIDECAR, scenario, serve, time_of, wait_for
from tests.support.scenarios import FOREVER, NO_RETRY, Run, block, task


@scenario
def init_main_cleanup(run: Run) -> None:
    run.group(
        "batch",
        task("cleanup", "echo cleanup >>@DIR@/out", POSTSTOP),
        task("main", "cat $NOMAD_ALLOC_DIR/data/seed >>@DIR@/out"),
        task("init", "sleep 0.5; echo seeded >$NOMAD_ALLOC_DIR/data/seed", PRESTART),
    )
    assert run.finished()["ClientStatus"] == "complete"
    assert run.lines() == ["seeded", "cleanup"]


@scenario
def log_shipper_stops_after_the_batch_task(run: Run) -> None:
    main = "until [ -s @DIR@/out ]; do sleep 0.1; done; echo done >>@DIR@/out"
    run.group("batch", task("shipper", serve("shipper"), SIDECAR), task("main", main))
    assert run.finished()["ClientStatus"] == "complete"
    assert run.lines() == ["start shipper", "done", "stop shipper"]


@scenario
def failed_migration_keeps_the_app_from_starting(run: Run) -> None:
    run.group(
        "service",
        NO_RETRY,
        task("migrate", "exit 3", PRESTART),
        task("main", serve("main")),
        task("notify", "echo notify >>@DIR@/out", POSTSTOP),
    )
    assert run.finished()["ClientStatus"] == "failed"
    assert run.lines() == ["notify"]
    assert "Sibling Task Failed" in run.events()


@scenario
def poststart_runs_once_beside_a_service(run: Run) -> None:
    run.group("service", task("main", FOREVER), task("announce", "echo announce >>@DIR@/out", POSTSTART))
    run.until(lambda: run.state("announce")["State"] == "dead")
    assert time_of(run, "main", "Started") <= time_of(run, "announce", "Started")
    assert (run.alloc()["ClientStatus"], run.lines(), run.state("announce")["Failed"]) == (
        "running",
        ["announce"],
        False,
    )


@scenario
def failed_poststart_fails_the_allocation(run: Run) -> None:
    run.group("service", NO_RETRY, task("main", FOREVER), task("smoke", "exit 1", POSTSTART))
    assert run.finished()["ClientStatus"] == "failed"
    assert "Sibling Task Failed" in run.events()


@scenario
def failed_poststop_fails_the_allocation(run: Run) -> None:
    run.group("batch", NO_RETRY, task("main", "true"), task("upload", "exit 1", POSTSTOP))
    assert run.finished()["ClientStatus"] == "failed"
    assert not run.state()["Failed"]


@scenario
def leader_exit_stops_its_followers(run: Run) -> None:
    run.group("batch", task("main", wait_for("go"), "leader = true"), task("follower", serve("follower")))
    run.lines(1)
    run.touch("go")
    assert run.finished()["ClientStatus"] == "complete"
    assert run.lines() == ["start follower", "stop follower"]
    assert "Leader Task Dead" in run.events("follower")


@scenario
def job_stop_goes_leader_main_sidecar_poststop(run: Run) -> None:
    run.group(
        "service",
        task("proxy", serve("proxy"), SIDECAR),
        task("worker", serve("worker", "sleep 0.5")),
        task("main", serve("main", "sleep 1"), "leader = true"),
        task("cleanup", "echo cleanup >>@DIR@/out", POSTSTOP),
    )
    run.lines(3)
    run.stop()
    assert run.lines(7)[3:] == ["stop main", "stop worker", "stop proxy", "cleanup"]


@scenario
def training_script_saves_on_its_kill_signal(run: Run) -> None:
    (run.directory / "train.py").write_text(
        "import signal, sys\n"
        "def save(number, frame):\n"
        "    print('saved on', signal.Signals(number).name, flush=True); sys.exit(0)\n"
        "signal.signal(signal.SIGUSR1, save); print('training', flush=True); signal.pause()\n"
    )
    run.group("service", task("main", f"exec {sys.executable} -I @DIR@/train.py", 'kill_signal = "SIGUSR1"'))
    run.until(run.logs)
    run.stop()
    run.finished()
    assert run.until(lambda: run.logs().splitlines()[1:]) == ["saved on SIGUSR1"]


@scenario
def task_that_ignores_the_signal_is_killed_after_kill_timeout(run: Run) -> None:
    run.group("service", task("main", "trap '' INT TERM; echo up >@DIR@/out; sleep 1000", 'kill_timeout = "2s"'))
    run.lines(1)
    run.stop()
    run.finished()
    events = {event["Type"]: event for event in run.state()["Events"]}
    assert (events["Killing"]["KillTimeout"], events["Terminated"]["Signal"]) == (2 * SECOND, 9)
    assert events["Terminated"]["Time"] - events["Killing"]["Time"] >= 2 * SECOND


@scenario
def group_shutdown_delay_drains_before_the_signal(run: Run) -> None:
    service = block("service", name="@JOB@", provider="nomad")
    run.group("service", 'shutdown_delay = "15s"', service, task("main", serve("main")))
    run.lines(1)
    run.until(run.services)
    run.stop()
    run.until(lambda: not run.services(), "the deregistration")
    assert run.lines() == ["start main"]


@scenario
def task_shutdown_delay_passes_before_the_signal(run: Run) -> None:
    service = block("service", name="@JOB@", provider="nomad")
    run.group("service", task("main", serve("main"), f'shutdown_delay = "2s"\n{service}'))
    run.lines(1)
    run.until(run.services)
    run.stop()
    run.finished()
    assert time_of(run, "main", "Terminated") - time_of(run, "main", "Waiting for shutdown delay") >= 2 * SECOND


@scenario
def no_shutdown_delay_skips_both_delays(run: Run) -> None:
    service = block("service", name="@JOB@", provider="nomad")
    run.group("service", 'shutdown_delay = "1h"', task("main", serve("main"), f'shutdown_delay = "1h"\n{service}'))
    run.lines(1)
    run.stop("?no_shutdown_delay=true")
    assert run.lines(2) == ["start main", "stop main"]


@scenario
def stop_during_prestart_never_starts_main(run: Run) -> None:
    run.group("service", task("wait", serve("wait"), PRESTART), task("main", serve("main")))
    run.lines(1)
    run.stop()
    assert run.finished()["ClientStatus"] == "complete"
    assert run.lines() == ["start wait", "stop wait"]


@scenario
def signal_reaches_only_the_named_task(run: Run) -> None:
    script = "trap 'echo hup $NOMAD_TASK_NAME >>@DIR@/out' HUP; echo up >>@DIR@/up; while :; do sleep 0.2; done"
    run.group("service", task("main", script), task("other", script))
    run.lines(2, "up")
    run.until(lambda: run.state()["State"] == "running")
    run.put(f"client/allocation/{run.alloc()['ID']}/signal", {"Signal": "SIGHUP", "Task": "main"})
    assert run.lines(1) == ["hup main"]
    assert "Signaling" not in run.events("other")


@scenario
def background_children_die_with_their_task(run: Run) -> None:
    run.group("batch", task("main", "setsid sleep 1000 >/dev/null 2>&1 & echo $!"))
    stat = run.directory / f"/proc/{run.output()}/stat"

    def is_gone() -> bool:
        try:
            return stat.read_text().rpartition(") ")[2][0] == "Z"
        except OSError:
            return True

    run.until(is_gone, "the child's exit")


@scenario
def max_run_duration_stops_a_batch_job(run: Run) -> None:
    cleanup = task("cleanup", "echo cleanup >>@DIR@/out", POSTSTOP)
    run.group("batch", 'max_run_duration = "2s"', task("main", FOREVER), cleanup)
    alloc = run.finished()
    assert (alloc["ClientStatus"], alloc["ClientDescription"]) == ("complete", "allocation exceeded max_run_duration")
    assert run.lines() == []


@scenario
def max_run_duration_is_updated_in_place(run: Run) -> None:
    run.group("batch", 'max_run_duration = "1h"', task("main", serve("main")))
    run.lines(1)
    run.group("batch", 'max_run_duration = "1s"', task("main", serve("main")))
    assert run.finished()["ClientDescription"] == "allocation exceeded max_run_duration"
    assert (len(run.allocs()), run.lines()) == (1, ["start main", "stop main"])
