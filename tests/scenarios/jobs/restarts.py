"""Restart policies, restarts by the operator, and rescheduling."""

from __future__ import annotations

from tests.scenarios.jobs import PRESTART, SECOND, SIDECAR, scenario, serve, time_of, wait_for
from tests.support.scenarios import FOREVER, NO_RETRY, Run, block, task

NO_RESCHEDULE = block("reschedule", attempts=0, unlimited=False)
QUICK = block("restart", attempts=2, delay="100ms", interval="1h", mode="fail")


@scenario
def flaky_batch_task_succeeds_on_its_third_try(run: Run) -> None:
    run.group("batch", QUICK, task("main", "echo x >>local/tries; [ $(wc -l <local/tries) = 3 ] && echo done"))
    assert run.output() == "done"
    assert run.state()["Restarts"] == 2


@scenario
def exhausted_attempts_fail_the_task(run: Run) -> None:
    run.group("batch", QUICK, NO_RESCHEDULE, task("main", "echo try >>@DIR@/out; exit 7"))
    assert run.finished()["ClientStatus"] == "failed"
    assert run.lines() == ["try"] * 3
    assert {one["ExitCode"] for one in run.state()["Events"] if one["Type"] == "Terminated"} == {7}


@scenario
def task_restart_block_overrides_the_group(run: Run) -> None:
    run.group("batch", QUICK, NO_RESCHEDULE, task("main", "echo try >>@DIR@/out; exit 1", block("restart", attempts=1)))
    run.finished()
    assert run.lines() == ["try"] * 2


@scenario
def mode_delay_waits_for_the_next_interval(run: Run) -> None:
    run.group(
        "service", block("restart", attempts=1, delay="100ms", interval="1h", mode="delay"), task("main", "false")
    )
    run.until(lambda: run.events().count("Restarting") == 2)
    first, second = (one["StartDelay"] for one in run.state()["Events"] if one["Type"] == "Restarting")
    assert SECOND // 10 <= first < SECOND
    assert 3000 * SECOND < second <= 3600 * SECOND


@scenario
def crash_loop_is_pending(run: Run) -> None:
    policy = block("restart", attempts=3, delay="10m", interval="1h")
    run.group("service", policy, task("main", f"{wait_for('crash')}; exit 2"))
    run.alloc("running")
    run.touch("crash")
    run.until(lambda: "Restarting" in run.events())
    assert run.alloc()["ClientStatus"] == "pending"
    summary = run.get("job/@JOB@/summary")["Summary"]["g"]
    assert (summary["Running"], summary["Starting"]) == (0, 1)
    run.stop()
    assert run.finished()["ClientStatus"] == "complete"


@scenario
def service_that_exits_zero_is_restarted(run: Run) -> None:
    run.group("service", QUICK, task("main", f"[ -e local/ran ] || exec touch local/ran; {serve('again')}"))
    assert run.lines(1) == ["start again"]


@scenario
def crashed_sidecar_restarts_without_the_main_task(run: Run) -> None:
    sidecar = f"echo sidecar >>@DIR@/out; [ -e local/ran ] && exec sleep 1000; touch local/ran; {wait_for('up')}; false"
    run.group("service", QUICK, task("side", sidecar, SIDECAR), task("main", f"touch @DIR@/up; {FOREVER}"))
    assert run.lines(2) == ["sidecar", "sidecar"]
    run.until(lambda: run.state("side")["Restarts"] == 1)
    assert run.state()["Restarts"] == 0


@scenario
def operator_restart_uses_no_attempt(run: Run) -> None:
    run.group("service", NO_RETRY, task("main", serve("main")), task("other", FOREVER))
    run.lines(1)
    run.until(lambda: run.state()["State"] == "running")
    run.restart(TaskName="main")
    assert run.lines(3) == ["start main", "stop main", "start main"]
    assert run.state("other")["Restarts"] == 0


@scenario
def restart_does_not_repeat_a_finished_prestart_task(run: Run) -> None:
    run.group("service", task("init", "echo init >>@DIR@/out", PRESTART), task("main", serve("main")))
    run.lines(2)
    run.until(lambda: run.state()["State"] == "running")
    run.restart()
    assert run.lines(4) == ["init", "start main", "stop main", "start main"]


@scenario
def restart_of_all_tasks_follows_the_lifecycle(run: Run) -> None:
    run.group("service", task("init", "sleep 1; echo init >>@DIR@/out", PRESTART), task("main", serve("main")))
    run.lines(2)
    run.until(lambda: run.state()["State"] == "running")
    run.restart(AllTasks=True)
    assert run.lines(5) == ["init", "start main", "stop main", "init", "start main"]


@scenario
def restart_stops_the_leader_before_its_sidecar(run: Run) -> None:
    run.group("service", task("side", serve("side"), SIDECAR), task("main", serve("main", "sleep 1"), "leader = true"))
    run.lines(2)
    run.until(lambda: run.state()["State"] == "running")
    run.restart()
    assert run.lines(6)[2:4] == ["stop main", "stop side"]


@scenario
def restart_waits_for_shutdown_delay(run: Run) -> None:
    service = block("service", name="@JOB@", provider="nomad")
    run.group("service", task("main", serve("main"), f'shutdown_delay = "2s"\n{service}'))
    run.until(run.services)
    run.lines(1)
    run.restart()
    run.until(lambda: "Terminated" in run.events())
    assert time_of(run, "main", "Terminated") - time_of(run, "main", "Restart Signaled") >= 2 * SECOND
    run.lines(3)
    run.until(run.services, "the new registration")


@scenario
def group_service_returns_after_a_delayed_restart(run: Run) -> None:
    service = block("service", name="@JOB@", provider="nomad")
    run.group("service", 'shutdown_delay = "1s"', service, task("main", serve("main")))
    run.lines(1)
    run.alloc("running")
    first = run.until(run.services)[0]["CreateIndex"]
    run.restart()
    run.lines(3)
    run.until(lambda: any(one["CreateIndex"] > first for one in run.services()), "the new registration")


@scenario
def failed_batch_is_rescheduled_after_a_growing_delay(run: Run) -> None:
    policy = block("reschedule", attempts=5, interval="24h", delay="5s", delay_function="exponential", max_delay="7s")
    run.group("batch", block("restart", attempts=0), policy, task("main", "false"))
    second = run.until(lambda: [one for one in run.allocs()[1:2] if one["FollowupEvalID"]], "the second failure")[0]
    assert [event["Delay"] for event in second["RescheduleTracker"]["Events"]] == [5 * SECOND]
    due = run.get(f"evaluation/{second['FollowupEvalID']}")["WaitUntil"]
    finished = second["TaskStates"]["main"]["FinishedAt"]
    seconds = [int(time[17:19]) for time in (due, finished)]
    assert (seconds[0] - seconds[1]) % 60 == 7


@scenario
def alloc_stop_replaces_the_allocation(run: Run) -> None:
    run.group("service", task("main", f"echo $NOMAD_ALLOC_INDEX $NOMAD_ALLOC_ID >>@DIR@/out; {FOREVER}"))
    run.lines(1)
    first = run.alloc("running")["ID"]
    run.put(f"allocation/{first}/stop")
    assert run.lines(2) == [f"0 {first}", f"0 {run.allocs()[1]['ID']}"]


@scenario
def missing_binary_fails_without_restarts(run: Run) -> None:
    main = block('task "main"', block("config", command="/no/such/program"), driver="raw_exec")
    run.group("batch", QUICK, NO_RESCHEDULE, main)
    assert run.finished()["ClientStatus"] == "failed"
    assert run.events()[-2:] == ["Driver Failure", "Not Restarting"]


@scenario
def sidecar_becomes_a_plain_prestart_task(run: Run) -> None:
    def submit(lifecycle: str) -> None:
        policy = block("restart", attempts=100, delay="200ms", interval="1h")
        run.group("service", policy, task("side", "sleep 1", lifecycle), task("main", FOREVER))

    submit(SIDECAR)
    run.until(lambda: run.state()["State"] == "running")
    submit(PRESTART)
    run.until(lambda: (run.state("side")["State"], run.state()["State"]) == ("dead", "running"))
    assert not run.state("side")["Failed"]
