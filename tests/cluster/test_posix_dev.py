"""`orch dev` on the portable POSIX backend, used as on a Mac."""

from __future__ import annotations

import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import psutil
import pytest

from orch.sdk.client.sync_client import Client
from tests.support.portable_backend import without_linux
from tests.support.ports import free_port
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

ORCH = str(Path(sys.executable).with_name("orch"))
TIMEOUT = 180
JOB = """
job "work" {
  type = "batch"
  group "g" {
    reschedule { attempts = 0 }
    restart { attempts = 0 }
    task "t" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "(sleep 600 & echo $!); cat local/text; until [ -e stop ]; do sleep 0.1; done; exit 3"]
      }
      template {
        destination = "local/text"
        data        = "hello from {{ env \\"NOMAD_TASK_NAME\\" }}\\n"
      }
    }
  }
}
"""


class Dev:
    """A running `orch dev`."""

    def __init__(self, process: psutil.Process, environment: dict[str, str]) -> None:
        self.process = process
        self._environment = environment

    def run(self, *arguments: str, given: str = "") -> str:
        """The command's output; "" if it fails."""
        done = subprocess.run([ORCH, *arguments], env=self._environment, input=given, capture_output=True, text=True)
        print(arguments, done.stderr)
        return done.stdout if done.returncode == 0 else ""

    def get(self, path: str) -> Any:
        """The API's response."""
        return Client(self._environment["ORCH_ADDR"], timeout=TIMEOUT).get(path).data


@pytest.fixture
def dev(tmp_path: Path) -> Iterator[Dev]:
    port, log = free_port(), tmp_path / "dev.log"
    with tempfile.TemporaryDirectory(dir="/tmp") as short, without_linux(tmp_path) as environment:
        Path(short, "real").mkdir()
        Path(short, "t").symlink_to("real")  # as /tmp and /var are on macOS
        environment |= {"TMPDIR": f"{short}/t", "ORCH_ADDR": f"http://127.0.0.1:{port}"}
        command = [ORCH, "dev", "-temporary", f"-http-port={port}", f"-option=docker.endpoint=unix://{short}/none"]
        with log.open("w") as output, subprocess.Popen(command, env=environment, stdout=output, stderr=output) as child:
            try:
                wait_until(lambda: f":{port}" in log.read_text() or child.poll() is not None, "orch dev", TIMEOUT)
                yield Dev(psutil.Process(child.pid), environment)
            finally:
                child.send_signal(signal.SIGINT)
                child.wait(TIMEOUT)
                print(log.read_text())
        assert child.returncode == 0


def test_a_job_runs_and_survives_a_restart_of_the_node_agent(dev: Dev) -> None:
    assert wait_until(lambda: dev.run("job", "run", "-detach", "-", given=JOB), "the job", TIMEOUT)
    alloc = wait_until(lambda: dev.get("/v1/job/work/allocations"), "an allocation", TIMEOUT)[0]["ID"]
    wait_until(lambda: "hello from t" in dev.run("alloc", "logs", alloc), "the task's output", TIMEOUT)
    orphan = psutil.Process(int(dev.run("alloc", "logs", alloc).split()[0]))
    assert dev.get(f"/v1/client/allocation/{alloc}/stats")["ResourceUsage"]["MemoryStats"]["RSS"] > 0
    assert dev.get("/v1/client/stats")["CPU"]

    (agent,) = (one for one in dev.process.children(recursive=True) if "OrchNode" in _title(one))
    agent.kill()
    command = ("alloc", "exec", "-i=false", "-t=false", alloc, "sh", "-c")
    wait_until(lambda: dev.run(*command, "echo back") == "back\n", "the next agent to adopt the task", TIMEOUT)
    dev.run(*command, "touch stop")

    def state() -> Any:
        found = dev.get(f"/v1/allocation/{alloc}")["TaskStates"]["t"]
        return found if found["State"] == "dead" else None

    events = wait_until(state, "the task to exit", TIMEOUT)["Events"]
    assert [event["Type"] for event in events].count("Started") == 1
    assert [event["ExitCode"] for event in events if event["Type"] == "Terminated"] == [3]
    assert _title(orphan) == ""


def _title(process: psutil.Process) -> str:
    with suppress(psutil.Error):
        return " ".join(process.cmdline())
    return ""
