"""`orch agent` with `drain_on_shutdown` and with flags, on real Ray."""

from __future__ import annotations

import signal
import subprocess

import pytest

from tests.support.host_agents import ORCH, agents
from tests.support.wait import wait_until

pytestmark = [pytest.mark.extended]
DRAIN = 'leave_on_terminate = true\nclient { drain_on_shutdown { deadline = "5m" } }\n'


def test_a_host_drains_on_the_configured_signal_and_takes_its_flags() -> None:
    with agents("a", "b", "c", "w", grace="3m") as (cluster, _):
        config, tasks = cluster.home / "w.hcl", cluster.tasks("w")
        config.write_text(config.read_text() + DRAIN)

        def stop(number: signal.Signals) -> None:
            cluster.running["w"].send_signal(number)
            assert cluster.running["w"].wait(180) == 0

        def node() -> dict[str, str]:
            return next((one for one in cluster.api("a", "nodes") or () if one["Name"] == "w"), {})

        def start(node_class: str) -> None:
            command = [*cluster.net.inside("w"), ORCH, "agent", f"-config={config}", f"-node-class={node_class}"]
            with (cluster.home / "w.log").open("ab") as log:
                cluster.running["w"] = subprocess.Popen(
                    command, env=cluster.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            wait_until(lambda: node().get("NodeClass") == node_class, "the flag to reach the node", timeout=240)

        stop(signal.SIGTERM)
        start("first")
        stop(signal.SIGINT)
        assert cluster.tasks("w") == tasks, "only SIGTERM drains"

        start("second")
        stop(signal.SIGTERM)
        assert not cluster.tasks("w")
        wait_until(lambda: len(cluster.tasks("a", "b", "c")) == 4, "the task to run on another host")

        start("third")
        wait_until(lambda: node().get("SchedulingEligibility") == "eligible", "the node to accept work again")


def test_a_second_signal_ends_the_wait_for_the_drain() -> None:
    with agents("a") as (cluster, _):
        config, log = cluster.home / "a.hcl", cluster.home / "a.log"
        cluster.running["a"].terminate()
        assert cluster.running["a"].wait(180) == 0
        config.write_text(config.read_text() + DRAIN.replace("5m", "1h"))
        cluster.start("a")
        wait_until(lambda: cluster.is_healthy("a"), "the agent with the drain block", timeout=240)

        file = cluster.home / "batch"
        task = {"Name": "t", "Driver": "raw_exec", "Resources": {"CPU": 20, "MemoryMB": 32},
                "Config": {"command": "/bin/sh", "args": ["-c", f"echo $$ >{file}; exec sleep 3000"]}}  # fmt: skip
        job = {"ID": "stays", "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
        wait_until(lambda: cluster.api("a", "jobs", {"Job": job}), "the batch job, which stays until the deadline")
        pid = int(wait_until(lambda: file.exists() and file.read_text(), "the batch task"))

        def node() -> dict[str, str]:
            return (cluster.api("a", "nodes") or [{}])[0]

        cluster.running["a"].terminate()
        wait_until(lambda: node().get("Drain"), "the drain")
        assert cluster.running["a"].poll() is None
        cluster.running["a"].send_signal(signal.SIGINT)
        assert cluster.running["a"].wait(180) == 0
        assert "the drain did not finish" in log.read_text() and pid in cluster.pids("a")

        cluster.start("a")
        wait_until(lambda: node().get("SchedulingEligibility") == "eligible", "the node to accept work", timeout=150)
        assert not node()["Drain"] and pid in cluster.pids("a")
