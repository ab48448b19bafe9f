"""Follows the README on fresh hosts, then reconfigures the cluster.

tests/devices/test_gpu_runs.py runs the commands that need GPUs.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from importlib.metadata import version
from typing import Any

import pytest

from tests.cluster.strangers import check_only_the_owner_has_access, check_pages
from tests.support.fresh_hosts import ROOT, Hosts, fresh_hosts
from tests.support.manual.examples import example
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

JOB = """
job "data" {
  group "g" {
    network {
      port "p" { host_network = "private" }
    }
    volume "v" {
      type   = "host"
      source = "models"
    }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "echo $NOMAD_IP_p $$ >> /var/lib/starts; exec sleep 600"]
      }
    }
  }
  update { min_healthy_time = "1s" }
}
"""
HOST_FILE = """
client {
  node_class = "a100"
  reserved { memory = 123 }
  host_volume "models" { path = "/var/lib" }
  host_network "private" { cidr = "127.0.0.0/8" }
}
consul { token = "very-secret" }
"""


def code_blocks(heading: str) -> list[str]:
    section = (ROOT / "README.md").read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)


def write_project(hosts: Hosts) -> None:
    """The first page's script stands in for the reader's own."""
    hosts.run("a", "mkdir project")
    hosts.write("a", "project/train.py", example("quickstart.md", "# train.py"))


def opening_commands() -> list[str]:
    opening = (ROOT / "README.md").read_text().partition("\n## ")[0]
    (block,) = re.findall(r"```\w+\n(.*?)```", opening, re.DOTALL)
    return [line.partition("#")[0].strip() for line in block.splitlines()]


def test_ci_runs_the_test_command_of_the_readme() -> None:
    _demo, test = opening_commands()
    assert test in (ROOT / ".ci/run").read_text().splitlines()


@pytest.mark.extended
def test_the_demo_of_the_readme_trains_through_a_drain_and_serves_the_model() -> None:
    demo, _test = opening_commands()
    with fresh_hosts("a") as hosts:
        printed = hosts.run("a", f"cd {ROOT}; {demo}")
    assert "resuming after step" in printed
    assert '{"x": 2.0, "y": ' in printed


def test_the_readme_builds_a_wheel_that_installs() -> None:
    (build,) = re.findall(r"`(pip wheel .*?)`", (ROOT / "README.md").read_text())
    install = code_blocks("On a Ray cluster")[0].splitlines()[0].removeprefix("all$ ")
    with fresh_hosts("a") as hosts:
        hosts.run("a", "rm orch-*.whl")  # the wheel that a fresh host comes with
        hosts.run("a", f"cd {ROOT}; PIP_NO_BUILD_ISOLATION=0 PIP_WHEEL_DIR=$HOME {build}")
        hosts.run("a", install)
        assert version("orch") in hosts.run("a", "orch version")


def test_the_readme_runs_a_script_on_one_machine() -> None:
    setup, run = code_blocks("On your machine")
    install, dev = setup.splitlines()
    with fresh_hosts("a") as hosts:
        hosts.run("a", "export PIP_NO_BUILD_ISOLATION=0")  # pip reads 0 as "do not isolate": the host has no index
        hosts.run("a", f"cd {ROOT}; {install}")
        write_project(hosts)
        log = hosts.root / "dev.log"
        with log.open("w") as output:
            command = [*hosts.enter("a"), *shlex.split(dev, comments=True)]
            cluster = subprocess.Popen(command, env=hosts.environment("a"), stdout=output)
        try:
            link = wait_until(lambda: re.search(r"web UI: (\S+)", log.read_text()), "`orch dev`", timeout=200)[1]
            printed = hosts.run("a", f"cd project; set -e; {run}")
            check_only_the_owner_has_access(hosts, "a")
            check_pages(hosts, "a", link)
        finally:
            cluster.terminate()
            cluster.wait()
        assert "step 90: weight 3.000" in printed
        assert re.search(r"^train-\w+ .*succeeded", printed, re.MULTILINE)
        assert hosts.run("a", "cat project/model.txt") == "3.000\n"


@pytest.fixture
def hosts() -> Iterator[Hosts]:
    with fresh_hosts("a", "b", "c") as hosts:
        for line in code_blocks("On a Ray cluster")[0].splitlines():
            prompt, command = line.split("$ ", 1)
            for host in "abc" if prompt == "all" else prompt:
                assert "WARNING: " not in hosts.run(host, command) or not command.startswith("orch up")
        yield hosts


def api(hosts: Hosts, path: str, host: str = "a") -> Any:
    return json.loads(hosts.run(host, f"orch operator api {path}"))


def test_the_readme_gives_a_cluster_that_runs_its_examples(hosts: Hosts) -> None:
    check_nodes_and_examples(hosts)
    check_training(hosts)
    check_only_the_owner_has_access(hosts, "c")
    check_pages(hosts, "b", hosts.run("b", "orch ui -authenticate -show-url").split()[-1])


@pytest.mark.extended
def test_the_readme_gives_a_cluster_that_can_be_reconfigured(hosts: Hosts) -> None:
    check_nodes_and_examples(hosts)
    check_training(hosts)
    check_new_settings(hosts)
    check_doctor_and_wrong_token(hosts)


def check_nodes_and_examples(hosts: Hosts) -> None:
    start, program, run, _on_gpus = code_blocks("On a Ray cluster")
    assert start == example("deployment.md", "ray start")
    hosts.run("a", "set -e; orch job init web.hcl; orch job run web.hcl; orch down")
    assert "WARNING: " not in hosts.run("a", "orch up")
    nodes = {node["Name"]: (node["NodePool"], node["Status"]) for node in api(hosts, "/v1/nodes")}
    assert nodes == dict.fromkeys("abc", ("default", "ready"))
    assert {one["ClientStatus"] for one in api(hosts, "/v1/job/example/allocations")} == {"running"}
    assert hosts.run("a", "python -c 'import orch; print(orch.__file__)'").startswith(f"{hosts.root}/a/venv/")
    hosts.write("a", "report.py", program)
    printed = hosts.run("a", f"set -e; {run}")
    assert "[1, 4, 9]" in printed
    assert re.search(r"^report .*succeeded", printed, re.MULTILINE)
    titles = hosts.run("a", "ps -o args= -p $(ip netns pids $(ip netns identify) | paste -sd,)")
    assert all(f"ray::Orch{role}" in titles for role in ("Server", "Scheduler", "Node"))


def check_training(hosts: Hosts) -> None:
    write_project(hosts)
    hosts.run("a", f"cd project; set -e; {code_blocks('On your machine')[1]}")
    assert hosts.run("a", "cat project/model.txt") == "3.000\n"
    assert hosts.run("a", "cd project; orch run -nodes 3 -memory 256MiB train.py").count("step 90") == 3


def check_doctor_and_wrong_token(hosts: Hosts) -> None:
    report = hosts.run("b", "orch doctor", code=None)
    for line in ("Ray requires a token", "orch outlives Ray's head by 3600 s", "Ray's memory monitor is off"):
        assert re.search(f"^ok +{line}", report, re.MULTILINE)
    error = hosts.run("b", "RAY_AUTH_TOKEN=wrong orch up", code=1)
    (message,) = (line for line in error.splitlines() if not line.startswith("["))  # Ray logs one line of its own
    assert "rejected this token" in message


def check_new_settings(hosts: Hosts) -> None:
    hosts.run("a", "orch up -raw-exec")
    hosts.write("b", "/etc/orch/host.hcl", HOST_FILE)
    assert re.findall("restarting (\\S+)", hosts.run("a", "orch up")) == [f"node-{hosts.net.address('b')}"]
    shown = hosts.run("a", f"orch config show -host {hosts.net.address('b')}")
    assert re.search(r"node_class +a100 +/etc/orch/host.hcl:3", shown)
    assert "very-secret" not in shown
    hosts.write("a", "data.hcl", JOB)
    hosts.run("a", "orch job run data.hcl")
    starts = hosts.root / "b" / "lib" / "starts"
    (start,) = wait_until(lambda: starts.exists() and starts.read_text().splitlines(), "the task to start")
    assert start.startswith("127.0.0.1 ")

    assert "cannot change the data directory" in hosts.run("a", "orch up -data-dir /var/lib/other", code=1)
    assert "API: http://127.0.0.1:4700\nACLs: on" in hosts.run("a", "orch up -acl -http-port 4700")
    for host in "abc":
        hosts.run(host, "export ORCH_ADDR=http://127.0.0.1:4700")
    assert "403" in hosts.run("c", "HOME=/none orch job status", code=1)
    token = json.loads(hosts.run("a", "orch acl bootstrap -json"))["SecretID"]
    hosts.run("a", "orch down")
    assert "3 server(s), 3 node(s)" in hosts.run("c", "orch up")
    assert "403" in hosts.run("b", "HOME=/none orch job status", code=1)
    hosts.run("a", f"export ORCH_TOKEN={token}")
    assert api(hosts, "/v1/agent/self")["config"]["ACL"]["Enabled"] is True
    assert [one["ClientStatus"] for one in api(hosts, "/v1/job/data/allocations")] == ["running"]
    assert starts.read_text().splitlines() == [start], "the task was restarted"
