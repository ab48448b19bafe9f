"""The contract of the built-in drivers, which extends the contract that plugins also meet."""

from __future__ import annotations

import uuid

import psutil
import pytest

from orch.plugin.contract import DEFAULT_RESOURCES, TIMEOUT, DriverContract, Running, Start
from tests.support.marks import needs_root
from tests.support.wait import wait_until

__all__ = ["DEFAULT_RESOURCES", "TIMEOUT", "DriverContract", "OwnDriverContract", "Running", "Start"]

MOST_PROCESSES = 40


class OwnDriverContract(DriverContract):
    """Additional contract of the built-in drivers; a plugin may support neither streaming exec nor limits."""

    @pytest.mark.parametrize("tty", [False, True])
    def test_killing_an_exec_session_kills_its_command(self, start: Start, tty: bool) -> None:
        running = start("echo up; while :; do sleep 0.05; done")
        running.says("up")
        mark = _mark()
        script = f"trap '' HUP INT TERM; while :; do sleep {mark}; done"
        session = running.driver.exec_session(running.handle, ["/bin/sh", "-c", script], tty)
        wait_until(lambda: f"sleep {mark}" in _command_lines(), "the command", TIMEOUT)
        session.kill()
        assert not [data for _, data in session.output() if mark.encode() in data]
        session.close()
        wait_until(lambda: not any(mark in line for line in _command_lines()), "the command to end", TIMEOUT)
        early = running.driver.exec_session(running.handle, ["/bin/sh", "-c", script], tty)
        early.kill()
        early.close()
        running.driver.exec(running.handle, ["/bin/sh", "-c", ":"], TIMEOUT)
        wait_until(lambda: not any(mark in line for line in _command_lines()), "an early one to end", TIMEOUT)
        assert running.driver.inspect(running.handle).state == "running"

    @needs_root
    def test_the_pids_limit_protects_other_tasks_from_a_forking_task(self, start: Start) -> None:
        mark = _mark()
        many = f"i=0; while [ $i -lt {3 * MOST_PROCESSES} ]; do sleep {mark} & i=$((i+1)); done"  # never endless
        running = start(f"({many}) & exec sleep {mark}", max_processes=MOST_PROCESSES)
        wait_until(lambda: "fork" in running.output("stderr"), "the limit", TIMEOUT)
        assert 1 < _command_lines().count(f"sleep {mark}") <= MOST_PROCESSES
        neighbour = start("echo $(echo fine)")
        assert neighbour.driver.wait_task(neighbour.handle, TIMEOUT) is not None
        assert neighbour.output() == "fine\n"
        running.driver.stop_task(running.handle, "SIGTERM", 0.2)
        assert running.driver.wait_task(running.handle, TIMEOUT) is not None
        assert not any(mark in line for line in _command_lines())


def _mark() -> str:
    """A unique sleep duration that identifies a process by its command line."""
    return str(uuid.uuid4().int % 10**8 + 10**8)


def _command_lines() -> list[str]:
    """The command lines of all processes on this host, including those in containers."""
    return [" ".join(process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"])]
