"""Tasks survive a kill -9 of the process that started them, and the next process recovers them."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from orch.common.interfaces import Write
from orch.model.jobs.service import ServiceRegistration
from orch.model.scheduling.bundle import NodeAllocs
from orch.node.supervisor.kill import start_time
from tests.node.killed_node import node_after_kill, task_pid
from tests.support.disk import unmount_all
from tests.support.node import TestNode, job
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@contextmanager
def other_process() -> Iterator[subprocess.Popen[bytes]]:
    """A process on this host that is unrelated to orch."""
    with subprocess.Popen(["sleep", "1000"]) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_running_task_is_recovered_without_a_restart_or_a_gap_in_its_log(tmp_path: Path) -> None:
    script = "env | grep RAY; n=0; while :; do n=$((n+1)); echo $n; sleep 0.002; done"
    with node_after_kill(tmp_path, {"script": script}) as (node, alloc):
        pid = task_pid(node, alloc)
        started = start_time(pid)
        node.client.recover()
        running = node.wait(alloc, "running")
        assert running.task_states["main"].restarts == 0
        lines = len(node.log(alloc).splitlines())
        wait_until(lambda: len(node.log(alloc).splitlines()) > lines + 3, "more output")
        assert (task_pid(node, alloc), start_time(pid)) == (pid, started)
        numbers = [int(line) for line in node.log(alloc).splitlines()]
        assert numbers == list(range(1, len(numbers) + 1))
        node.stop(alloc)
        node.wait(alloc, "complete")
        assert start_time(pid) == 0


def test_an_exit_while_the_agent_was_down_is_reported_with_its_code(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "fifo")
    task = {"script": f"read code < {tmp_path}/fifo; exit $code"}
    with node_after_kill(tmp_path, task, type="batch") as (node, alloc):
        pid = task_pid(node, alloc)
        (tmp_path / "fifo").write_text("5\n")
        wait_until(lambda: start_time(pid) == 0)
        node.client.recover()
        node.client.sync(NodeAllocs(allocs=(alloc,)))
        failed = node.wait(alloc, "failed")
        assert [event.exit_code for event in failed.task_states["main"].events if event.type == "Terminated"] == [5]


def test_a_vanished_task_follows_its_restart_policy(tmp_path: Path) -> None:
    restart = {"Attempts": 1, "Interval": 60_000_000_000, "Delay": 1_000_000, "Mode": "fail"}
    with node_after_kill(tmp_path, {"script": "exec sleep 1000", "RestartPolicy": restart}) as (node, alloc):
        directory = node.supervisors.run_folder(f"{alloc.id}.main")
        state = json.loads((directory / "state.json").read_text())
        os.kill(state["supervisor"], signal.SIGKILL)
        os.kill(state["pid"], signal.SIGKILL)
        wait_until(lambda: start_time(state["pid"]) == start_time(state["supervisor"]) == 0)
        node.client.recover()
        node.client.sync(NodeAllocs(allocs=(alloc,)))

        def restarted() -> bool:
            main = node.seen.get(alloc.id, [alloc])[-1].task_states["main"]
            return main.restarts == 1 and main.state == "running"

        wait_until(restarted, "the restart")
        assert task_pid(node, alloc) != state["pid"]


def test_after_a_reboot_no_task_counts_as_running_and_reused_pids_are_left_alone(tmp_path: Path) -> None:
    restart = {"Attempts": 1, "Interval": 60_000_000_000, "Delay": 1_000_000, "Mode": "fail"}
    tasks = [
        {"Name": "main", "script": "exec sleep 1000", "RestartPolicy": restart},
        {"Name": "once", "script": "exec sleep 1000"},
    ]
    with node_after_kill(tmp_path, *tasks) as (node, alloc), other_process() as stranger:
        for task in ("main", "once"):  # all processes are gone, and their pids have been reused
            file = node.supervisors.run_folder(f"{alloc.id}.{task}") / "state.json"
            state = json.loads(file.read_text())
            for pid in (state["supervisor"], state["pid"]):
                os.kill(pid, signal.SIGKILL)
            wait_until(lambda state=state: start_time(state["pid"]) == start_time(state["supervisor"]) == 0)
            number, started = stranger.pid, start_time(stranger.pid)
            theirs = {"pid": number, "start": started, "supervisor": number, "supervisor_start": started}
            file.write_text(json.dumps({**state, **theirs, "boot_id": "an earlier one"}))
        node.client.recover()
        node.client.sync(NodeAllocs(allocs=(alloc,)))
        failed = node.wait(alloc, "failed", timeout=120)  # one task may not restart, so the other is stopped too
        lost = [event for event in failed.task_states["once"].events if "exit code is lost" in event.display_message]
        assert len(lost) == 1
        assert failed.task_states["main"].state == failed.task_states["once"].state == "dead"
        assert stranger.poll() is None, "a stranger was killed"


@pytest.mark.parametrize(("status", "desired"), [("complete", "run"), ("failed", "run"), ("failed", "stop")])
def test_an_end_that_was_reported_but_not_stored_stays_the_result(tmp_path: Path, status: str, desired: str) -> None:
    """As after a read-only disk: the node's database has a running task, whose end only the servers know."""
    restart = {"Attempts": 1, "Interval": 60_000_000_000, "Delay": 1_000_000, "Mode": "fail"}
    task = {"script": "[ -e ran ] || { touch ran; exec sleep 1000; }", "RestartPolicy": restart}
    with node_after_kill(tmp_path, task, type="batch") as (node, alloc):
        wait_until(lambda: list(tmp_path.rglob("ran")), "the first run")
        os.kill(task_pid(node, alloc), signal.SIGKILL)
        # The servers can know only an exit that the supervisor has recorded. Until then, the task counts as running.
        wait_until((node.supervisors.run_folder(f"{alloc.id}.main") / "exit.json").exists, "the exit")
        ended = {"main": replace(alloc.task_states["main"], state="dead", failed=status == "failed", finished_at=1)}
        node.client.recover()
        wait_until(lambda: node.seen.get(alloc.id), "the report that the task waits for the servers")
        known = replace(alloc, client_status=status, desired_status=desired, task_states=ended)
        node.client.sync(NodeAllocs(allocs=(known,)))
        wait_until(lambda: node.client.runner(alloc.id).is_finished, "the end")
        (report,) = node.client.reports()
        assert (report.client_status, report.task_states) == (status, ended)


def test_a_node_that_lost_its_database_recovers_the_tasks_that_the_servers_know(tmp_path: Path) -> None:
    with node_after_kill(tmp_path, {"script": "exec sleep 1000"}) as (node, alloc):
        pid = task_pid(node, alloc)
        # The node restarts without reading its database: it knows only what the servers send.
        node.client.sync(NodeAllocs(full=True, allocs=(alloc,), jobs=(node.jobs[alloc.job_id],)))
        node.wait(alloc, "running")
        assert task_pid(node, alloc) == pid
        node.stop(alloc)
        node.wait(alloc, "complete")
        assert start_time(pid) == 0


def test_templates_of_a_recovered_task_are_kept_up_to_date(tmp_path: Path) -> None:
    text = '{{ range nomadService "db" }}{{ .Port }}{{ end }} {{ env "NOMAD_TASK_NAME" }}'
    template = {"EmbeddedTmpl": text, "DestPath": "local/db", "ChangeMode": "signal", "ChangeSignal": "SIGUSR1"}
    script = "trap 'cat local/db; echo' USR1; while :; do sleep 0.01; done"
    with node_after_kill(tmp_path, {"script": script, "Templates": [template]}) as (node, alloc):
        pid = task_pid(node, alloc)
        node.servers.catalogue["1"] = ServiceRegistration(id="1", service_name="db", port=5432)
        node.client.recover()
        wait_until(lambda: node.log(alloc) == "5432 main\n", "the new text")
        assert task_pid(node, alloc) == pid


def test_a_corrupt_database_is_renamed(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    directory.mkdir()
    (directory / "node.db").write_bytes(b"not a database" * 1000)
    node = TestNode(tmp_path)
    try:
        node.client.recover()
        assert node.client.allocs() == ()
        assert [path.name for path in directory.glob("node.unreadable-*")]
    finally:
        node.close()


def test_an_orphaned_task_is_killed(tmp_path: Path) -> None:
    with node_after_kill(tmp_path, {"script": "exec sleep 1000"}) as (node, alloc):
        pid = task_pid(node, alloc)
        # This node has not read its database, and the servers no longer know the allocation.
        mine = node.submit(job({"script": "exec sleep 1000"}))
        node.wait(mine, "running")
        node.client.sync(NodeAllocs(full=True, allocs=(mine,)))
        wait_until(lambda: start_time(pid) == 0, "the orphan to end")
        assert node.client.runner(mine.id).running_tasks() == ("main",)
    unmount_all(tmp_path)  # only the unread database names the orphan's directory


def test_templates_and_identities_of_a_recovered_task_keep_updating(tmp_path: Path) -> None:
    template = {
        "EmbeddedTmpl": "{{ range nomadVarList }}{{ .Path }} {{ end }}end",
        "DestPath": "local/list",
        "ChangeMode": "noop",
    }
    identity = {"Name": "bank", "File": True, "TTL": 3_600_000_000_000}
    task = {"script": "exec sleep 1000", "Templates": [template], "Identities": [identity]}
    with node_after_kill(tmp_path, task) as (node, alloc):
        pid = task_pid(node, alloc)
        directory = tmp_path / "data" / "alloc" / alloc.id / "main"
        (directory / "secrets" / "nomad_bank.jwt").write_text("an old one")
        node.client.recover()
        wait_until(lambda: node.servers.tokens == ["bank"], "a new token: nobody knows how old the last one is")
        wait_until(
            lambda: "token-of" in (directory / "secrets" / "nomad_bank.jwt").read_text(), "the token in its file"
        )
        assert (directory / "local" / "list").read_text() == "end"
        node.servers.stored["app"] = {"k": "v"}
        wait_until(lambda: (directory / "local" / "list").read_text() == "app end", "the template to follow")
        assert task_pid(node, alloc) == pid
        node.stop(alloc)
        node.wait(alloc, "complete")


def test_an_identity_with_a_ttl_is_renewed_and_signals_its_task(tmp_path: Path) -> None:
    identities = [
        {"Name": "quiet", "File": True, "TTL": 400_000_000},
        {"Name": "loud", "File": True, "TTL": 400_000_000, "ChangeMode": "signal", "ChangeSignal": "SIGWINCH"},
    ]
    node = TestNode(tmp_path)
    try:
        script = "trap 'echo renewed' WINCH; while :; do sleep 0.05; done"
        alloc = node.submit(job({"script": script, "Identities": identities}))
        wait_until(lambda: node.servers.tokens.count("quiet") > 2 and "renewed" in node.log(alloc), "renewed tokens")
    finally:
        node.close()


@pytest.mark.parametrize("has_exited", [False, True], ids=["running", "exited"])
@pytest.mark.parametrize("unstored", [("run",), ("run", "alloc")], ids=["start", "allocation"])
def test_a_task_whose_start_was_not_stored_does_not_run_twice(
    tmp_path: Path, unstored: tuple[str, ...], has_exited: bool
) -> None:
    os.mkfifo(tmp_path / "fifo")
    task = {"script": f"echo run >> {tmp_path}/runs; read code < {tmp_path}/fifo; exit $code"}
    with node_after_kill(tmp_path, task, type="batch") as (node, alloc):
        pid = task_pid(node, alloc)
        node.client._database.put_later(*(Write(kind, alloc.id, None) for kind in unstored)).result()
        if has_exited:
            (tmp_path / "fifo").write_text("0\n")
            wait_until(lambda: start_time(pid) == 0)
        node.client.recover()
        node.run(replace(alloc, client_status="pending", task_states={}), node.jobs[alloc.job_id])
        if not has_exited:
            node.wait(alloc, "running")
            assert task_pid(node, alloc) == pid
            (tmp_path / "fifo").write_text("0\n")
        assert node.wait(alloc, "complete").task_states["main"].restarts == 0
        assert (tmp_path / "runs").read_text() == "run\n"
