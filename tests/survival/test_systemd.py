"""The shipped unit under a real systemd, which manages only its own cgroup and network namespaces."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.host_agents import ORCH, Agents
from tests.support.network import network
from tests.support.wait import wait_until

SYSTEMD = Path("/lib/systemd/systemd")
UNIT = Path(__file__).parents[2] / "deploy/orch.service"
# The manager needs a cgroup root of its own, and a /run that says that the host was booted by systemd.
ENTER = """mount -t cgroup2 none /sys/fs/cgroup; mkdir /sys/fs/cgroup/$1; echo $$ > /sys/fs/cgroup/$1/cgroup.procs
umount /sys/fs/cgroup; mount -t tmpfs tmpfs /run; mkdir -p /run/systemd/system
exec unshare --cgroup sh -ec 'mount -t cgroup2 none /sys/fs/cgroup; exec "$0" --user --log-target=console' "$2"
"""
LEAVE = "mount -t cgroup2 none /sys/fs/cgroup; find /sys/fs/cgroup/$1 -depth -type d -delete"

pytestmark = [
    pytest.mark.extended,
    pytest.mark.skipif(not SYSTEMD.exists(), reason="systemd is needed"),
]


@pytest.fixture
def host() -> Iterator[Agents]:
    with network("a") as net:
        home = Path(tempfile.mkdtemp(prefix="oa"))
        home.chmod(0o711)
        cluster = Agents(home, net, "3m")
        (home / "units").mkdir()
        (home / "run").mkdir(mode=0o700)
        (home / "units/default.target").write_text("[Unit]\nDefaultDependencies=no\n")
        (home / "units/basic.target").write_text("[Unit]\nDefaultDependencies=no\n")
        unit = UNIT.read_text().replace("/opt/orch/bin/orch", ORCH).replace("/etc/orch", f"{home}/a.hcl")
        (home / "units/orch.service").write_text(
            unit.replace("[Service]", f"[Service]\nStandardOutput=append:{home}/a.log")
        )
        cluster.environment |= {"XDG_RUNTIME_DIR": f"{home}/run", "SYSTEMD_UNIT_PATH": f"{home}/units"}
        cluster.environment |= {"SYSTEMD_GENERATOR_PATH": "/nonexistent"}
        cgroup = f"orch-test-{os.getpid()}"
        command = [*net.inside("a"), "sh", "-ec", ENTER, "sh", cgroup, SYSTEMD]
        cluster.running["a"] = subprocess.Popen(command, env=cluster.environment, stdin=subprocess.DEVNULL)
        try:
            wait_until((home / "run/systemd/private").exists, "systemd to start")
            yield cluster
        finally:
            cluster.power_off("a")
            subprocess.run([*net.inside("a"), "sh", "-ec", LEAVE, "sh", cgroup], check=False)
            print(*(log.read_text() for log in home.glob("*.log")))
            shutil.rmtree(home, ignore_errors=True)


def systemctl(host: Agents, *words: str) -> str:
    command = ["nsenter", "-t", str(host.running["a"].pid), "--mount", "systemctl", "--user", *words, "orch"]
    done = subprocess.run(command, env=host.environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_a_task_outlives_a_crash_a_stop_and_a_start_of_the_unit(host: Agents) -> None:
    systemctl(host, "start")
    wait_until(lambda: host.is_healthy("a"), "the cluster to come up", timeout=240)
    host.run_service("a")
    tasks, raylet = host.tasks("a"), host.daemon("a", "raylet")

    systemctl(host, "kill", "--kill-whom=main", "--signal=KILL")
    wait_until(lambda: (new := host.daemon("a", "raylet")) and new.pid != raylet.pid, "a new raylet", timeout=240)
    wait_until(lambda: host.is_healthy("a"), "the cluster to return", timeout=240)
    assert systemctl(host, "show", "--value", "-p", "NRestarts") == "1"

    systemctl(host, "stop")
    assert systemctl(host, "show", "--value", "-p", "Result") == "success"
    assert host.daemon("a", "raylet") is None
    assert host.tasks("a") == tasks

    systemctl(host, "start")
    wait_until(lambda: host.is_healthy("a"), "the cluster to return", timeout=240)
    (alloc,) = wait_until(lambda: host.api("a", "job/steady/allocations"))
    assert (alloc["ClientStatus"], host.tasks("a"), len(host.starts())) == ("running", tasks, 1)
