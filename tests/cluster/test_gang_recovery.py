"""A GPT trains on three hosts beside a full queue, through a killed rank, a stopped rank and a lost host."""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

import orch
from tests.support.one_server import one_server
from tests.support.ports import free_port
from tests.support.projects import cli
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

PROGRAM = Path(__file__).with_name("training") / "gpt.py"
TIMEOUT = 600
FLAGS = ("-option=network_interface=lo", "-option=cpu_total_compute=1000")


def undisturbed_weights(directory):
    variables = {"WORLD_SIZE": "3", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port())}
    variables |= {"GLOO_SOCKET_IFNAME": "lo", "ORCH_CHECKPOINT_DIR": str(directory)}
    with ExitStack() as stack:
        ranks = []
        for rank in "012":
            environment = {**os.environ, **variables, "RANK": rank}
            ranks.append(
                subprocess.Popen([sys.executable, PROGRAM], env=environment, stdout=subprocess.PIPE, text=True)
            )
            stack.callback(ranks[-1].kill)
        (weights,) = {rank.communicate(timeout=TIMEOUT)[0].split()[-1] for rank in ranks}
    return weights


def lose(hosts, name):
    """The peers see broken connections at once, long before the heartbeats expire."""
    directory = f"{hosts.data_dir}/node-{name}/"
    parents = [process for process in psutil.process_iter(["cmdline"]) if directory in str(process.info["cmdline"])]
    task = [process for parent in parents for process in (parent, *parent.children(recursive=True))]
    assert any("--disturb" in process.cmdline() for process in task)
    hosts.ray.kill(name)
    for process in task:
        with suppress(psutil.NoSuchProcess):
            process.kill()


def test_a_disturbed_gang_keeps_its_hosts_and_ends_with_the_weights_of_an_undisturbed_run(tmp_path):
    (project := tmp_path / "project").mkdir()
    shutil.copy(PROGRAM, project)
    expected = undisturbed_weights(tmp_path)
    with one_server(tmp_path / "data", "a", "b", "c", flags=FLAGS) as hosts:
        running = SimpleNamespace(address=f"http://127.0.0.1:{hosts.port}")
        cluster = running.cluster = orch.Cluster(orch.Client(running.address))
        settings = {"nodes": 3, "cpu": 700, "retries": 2, "stall_timeout": "40s", "kill_timeout": "1s"}
        job = orch.run_script(project / "gpt.py", "--disturb", working_dir=project, cluster=cluster, **settings)
        job.wait("running", TIMEOUT)
        sleeper = orch.Task("main", orch.raw_exec("/bin/sleep", "3600"), cpu=700, memory=64)
        queue = [cluster.submit(orch.Job(f"waiter-{at}", sleeper, type="batch", priority=at)) for at in (10, 50, 90)]

        assert any("waits for the loss" in line for line in job.logs(follow=True)), list(job.logs(stderr=True))
        lose(hosts, "c")
        wait_until(lambda: any(one["ClientStatus"] == "lost" for one in job.allocations()), "the loss", TIMEOUT)
        held = f'held for the restart of gang "{job.id}"'
        wait_until(lambda: held in cli(running, project, "job", "status", "waiter-90").stdout, "the reason", TIMEOUT)
        hosts.ray.start("c")
        wait_until(lambda: len(job.allocations()) == 12, "the fourth attempt", TIMEOUT)
        assert [waiter.allocations() for waiter in queue] == [[]] * 3

        lines = list(job.wait("complete", TIMEOUT).logs())
        assert [line.split()[-1] for line in lines if "final weights" in line] == [expected] * 3
        assert max(int(line.split()[-1]) for line in lines if "starts at" in line) >= 10
        assert len({(one["Name"], one["NodeID"]) for one in job.allocations()}) == 3
        assert any("a process of rank 2 is stopped" in line for line in job.logs(stderr=True))
        assert "lost, in 4 attempts" in cli(running, project, "job", "status", job.id).stdout
        for waiter in queue:
            waiter.wait("running", TIMEOUT)
