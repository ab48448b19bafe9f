"""The logs of three `orch agent` hosts with real Ray."""

from __future__ import annotations

import json
import re
import signal
import subprocess

import pytest

from tests.support.host_agents import ORCH, Agents, agents
from tests.support.log_lines import BUSY_MACHINE
from tests.support.manual.examples import example
from tests.support.secured import job_of, shell_task
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

BARE_HOST = re.compile(r"no cgroup file system is mounted|cannot read the cloud's metadata")
"""True of a network namespace, which has neither cgroups nor the tests' metadata server."""


def output(cluster: Agents, *names: str) -> str:
    return "".join((cluster.home / f"{name}.log").read_text() for name in names)


def warnings(text: str) -> list[str]:
    lines = re.findall(r'^.*(?:\[WARN\]|\[ERROR\]|"@level": "(?:warn|error)").*$', text, re.MULTILINE)
    return [line for line in lines if not BUSY_MACHINE.search(line) and not BARE_HOST.search(line)]


def follow_a_job(cluster: Agents) -> None:
    """With the manual's command, which leaves the files at their level."""
    words = example("monitoring.md", "orch monitor").split()[1:]
    environment = cluster.environment | {"ORCH_ADDR": f"http://{cluster.net.address('a')}:4646"}
    path = cluster.home / "monitor.out"
    with path.open("wb") as file:
        monitor = subprocess.Popen([*cluster.net.inside("a"), ORCH, *words], env=environment, stdout=file)
    try:
        wait_until(lambda: "leader elected" in path.read_text(), "the monitor's first lines")
        wait_until(
            lambda: cluster.api("a", "jobs", {"Job": job_of("train", shell_task("true"), Type="batch")}), "a job"
        )
        wait_until(lambda: "job finished: namespace=default job=train" in path.read_text(), "the job's last line")
    finally:
        monitor.kill()
        monitor.wait()
    assert "[DEBUG]" not in output(cluster, "a", "b", "c")


def logs_a_restore_as_json(cluster: Agents) -> bool:
    """Have the server of host b log a line. A server polls its log settings, and logs nothing when they change."""

    def restores() -> list[str]:
        return re.findall(r"^.*restored a snapshot.*$", output(cluster, "b"), re.MULTILINE)

    wait_until(lambda: cluster.is_healthy("a", "b", "c"), "a healthy cluster")
    earlier = len(restores())
    for command in ("save", "restore"):
        ran = cluster.orch("a", "operator", "snapshot", command, str(cluster.home / "state.snap"))
        assert ran.returncode == 0, ran.stderr
    wait_until(lambda: len(restores()) > earlier, "the server's line")
    return '"@message": "restored a snapshot' in restores()[-1]


def test_a_normal_life_logs_no_warning() -> None:
    with agents("a", "b", "c") as (cluster, writer):
        writer.done.set()
        names = {re.sub(r"\d", "N", path.name) for path in cluster.home.glob("a/logs/*.log")}
        assert names == {"agent.log", "server-N.log", "broker-N.log", "scheduler-N-N.log", "node-a.log"}
        follow_a_job(cluster)

        with (cluster.home / "b.hcl").open("a") as config:
            config.write("log_json = true\n")
        cluster.running["b"].send_signal(signal.SIGHUP)
        wait_until(lambda: "SIGHUP reloads only" in output(cluster, "b"), "the reload")
        wait_until(lambda: logs_a_restore_as_json(cluster), "a server's line as JSON", timeout=120)
        assert json.loads(output(cluster, "b").splitlines()[-1])["actor"]
        wait_until(lambda: cluster.is_healthy("a", "b", "c"), "the restored cluster")

        for command in ("down", "up"):
            ran = cluster.orch("a", command)
            assert ran.returncode == 0, ran.stderr
        wait_until(lambda: cluster.is_healthy("a", "b", "c"), "the cluster to return")
        for agent in cluster.running.values():
            agent.terminate()
        assert [agent.wait(60) for agent in cluster.running.values()] == [0, 0, 0]
        assert not warnings(output(cluster, "a", "b", "c"))


def test_a_lost_host_is_named_by_status_and_on_the_agents_output() -> None:
    with agents("a", "b", "c") as (cluster, _):
        lost = next(name for name in "abc" if name not in cluster.heads())
        others = [name for name in "abc" if name != lost]
        cluster.net.isolate(lost)
        cluster.power_off(lost)
        wait_until(lambda: f"on {lost} is down" in cluster.orch(others[0], "status").stderr, "the finding")
        for line in (f"node={lost} was=ready", "allocation lost", "allocation rescheduled", "2 of 3 voters"):
            wait_until(lambda line=line: line in output(cluster, *others), line, timeout=120)
        assert "Traceback" not in output(cluster, *others)
