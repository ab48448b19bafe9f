"""A real Ray cluster with fake GPUs, used by orch and by a Ray driver at the same time."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from orch.model.errors import OrchError
from orch.node.processes.executor import Supervisors
from orch.sdk.client.sync_client import Client
from tests.support.disk import unmount_all
from tests.support.nvml import FakeNvml
from tests.support.ports import free_port
from tests.support.ray_cluster import BIN, RayCluster
from tests.support.wait import wait_until

HOLD = """for gpu in $(echo $CUDA_VISIBLE_DEVICES | tr , ' '); do
  exec {file}> LOCKS/$gpu; flock -n $file || touch LOCKS/shared-by-task-$gpu
done; exec sleep 1000"""


def eventually[T](condition: Callable[[], T], what: str) -> T:
    """`wait_until` for conditions that are expensive, and that fail while a server restarts."""

    def check() -> T | None:
        with suppress(OrchError):
            if found := condition():
                return found
        time.sleep(0.1)
        return None

    found = wait_until(check, what)
    assert found is not None
    return found


class SharedHost:
    def __init__(self, directory: Path, gpus: int) -> None:
        self.directory, self.locks = directory, directory / "locks"
        self.locks.mkdir()
        self.ray = RayCluster(directory)
        self.nvml = FakeNvml(directory / "nvml", gpus)
        self.ray.environment |= self.nvml.build()
        self.ray.environment.pop("CUDA_VISIBLE_DEVICES", None)
        self.port = free_port()
        self.api = Client(f"http://127.0.0.1:{self.port}")
        self._user: subprocess.Popen[str] | None = None

    def orch(self, *arguments: str) -> str:
        done = self.ray.orch(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start_autoscaled_head(self, worker: dict[str, object], idle_minutes: float) -> None:
        """Ray's autoscaler with its `fake_multinode` provider, which starts and ends workers as child processes.

        `ray.cluster_utils.AutoscalingCluster` does the same, but runs `ray stop`, which ends every Ray on the machine.
        """
        module = "tests.support.node_provider.Provider"
        provider = {"type": "external", "module": module, "gcs_address": self.ray.address, "use_node_id_as_ip": True}
        config = {
            "cluster_name": "test", "max_workers": 1, "idle_timeout_minutes": idle_minutes, "auth": {},
            "provider": {**provider, "disable_node_updaters": True, "disable_launch_config_check": True},
            "head_node_type": "ray.head.default",
            "available_node_types": {
                "ray.head.default": {"resources": {"CPU": 0}, "node_config": {}, "max_workers": 0},
                "gpu": {"resources": worker, "node_config": {}, "min_workers": 0, "max_workers": 1},
            },
            "file_mounts": {}, "cluster_synced_files": [], "initialization_commands": [], "setup_commands": [],
            "head_setup_commands": [], "worker_setup_commands": [],
            "head_start_ray_commands": [], "worker_start_ray_commands": [],
        }  # fmt: skip
        (self.directory / "autoscaler.json").write_text(json.dumps(config))
        head_id = "f" * 51 + "00000"
        environment = {
            "RAY_FAKE_CLUSTER": "1", "RAY_enable_autoscaler_v2": "1", "AUTOSCALER_UPDATE_INTERVAL_S": "1",
            "RAY_CLOUD_INSTANCE_ID": head_id, "RAY_OVERRIDE_NODE_ID_FOR_TESTING": head_id,
            "RAY_NODE_TYPE_NAME": "ray.head.default", "PYTHONPATH": str(Path(__file__).parents[2]),
        }  # fmt: skip
        command = [
            str(BIN / "ray"), "start", "--head", "--block", "--disable-usage-stats", "--include-dashboard=false",
            "--num-cpus=0", "--num-gpus=0", "--resources", '{"orch_host_a": 1}', "--object-store-memory=80000000",
            f"--port={self.ray.port}", f"--temp-dir={self.directory}", "--node-ip-address=127.0.0.1",
            f"--autoscaling-config={self.directory}/autoscaler.json",
        ]  # fmt: skip
        path = self.directory / "a.log"
        with path.open("wb") as log:
            self.ray.hosts["a"] = subprocess.Popen(
                command, env={**self.ray.environment, **environment}, stdout=log, stderr=log, start_new_session=True
            )
        eventually(lambda: b"Ray runtime started" in path.read_bytes(), "the Ray head")

    def up(self, *arguments: str) -> None:
        self.orch("up", "-raw-exec", f"-data-dir={self.directory}/data", f"-http-port={self.port}", *arguments)

    def user(self, *call: object) -> Any:
        """Call a method of `ray_user.Calls`."""
        if self._user is None:
            self._user = subprocess.Popen(
                [sys.executable, "-P", Path(__file__).with_name("ray_user.py"), self.ray.address, str(self.locks)],
                env=self.ray.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            )  # fmt: skip
        assert self._user.stdin and self._user.stdout
        print(json.dumps(call), file=self._user.stdin, flush=True)
        return json.loads(next(line for line in self._user.stdout if line.startswith("result "))[7:])

    def actor(self, name: str, gpus: int, cpus: int = 0) -> list[str]:
        """Start a Ray actor, and return its GPUs."""
        self.user("start", name, gpus, cpus)
        eventually(lambda: self.user("gpus", name) is not None, f"actor {name} to start")
        return list(self.user("gpus", name))

    def kill_ray(self) -> None:
        if self._user is not None:
            self._user.kill()
            self._user.communicate()
            self._user = None
        self.ray.kill()

    def submit(self, name: str, gpus: float = 0, script: str = HOLD, **options: Any) -> None:
        """A batch job that is never restarted or rescheduled."""
        task = {
            "Name": "main", "Driver": "raw_exec", "Resources": {"CPU": 20, "MemoryMB": 1000},
            "Config": {"command": "/bin/bash", "args": ["-c", script.replace("LOCKS", str(self.locks))]},
            "Orch": {"GPUs": gpus, **options},
        }  # fmt: skip
        once = {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}, "ReschedulePolicy": {"Attempts": 0}}
        self.api.register_job({"ID": name, "Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task], **once}]})

    def allocs(self, name: str, status: str = "") -> list[Any]:
        found = self.api.get(f"/v1/job/{name}/allocations").data
        return [alloc for alloc in found if status in ("", alloc["ClientStatus"])]

    def running(self, name: str) -> list[str]:
        """Wait until the job runs, and return its GPUs."""
        [stub] = eventually(lambda: self.allocs(name, "running"), f"job {name} to run")
        given = self.api.get(f"/v1/allocation/{stub['ID']}").data["AllocatedResources"]["Tasks"]["main"]
        return [gpu for device in given["Devices"] or () for gpu in device["DeviceIDs"]]

    def events(self, name: str) -> str:
        states = [state for alloc in self.allocs(name) for state in (alloc["TaskStates"] or {}).values()]
        return "\n".join(event["DisplayMessage"] for state in states for event in state["Events"] or ())

    def blocked_on(self, name: str) -> list[str]:
        evaluations = self.api.get(f"/v1/job/{name}/evaluations").data
        metrics = [metric for one in evaluations for metric in (one.get("FailedTGAllocs") or {}).values()]
        return [reason for metric in metrics for reason in metric["DimensionExhausted"] or ()]

    def wait_for_groups(self, *groups: str) -> None:
        """Memory is left out: whether it needs a group depends on how much of it was free when Ray started."""
        eventually(
            lambda: [name for name in self.user("groups") if name != "memory" or not groups] == sorted(groups),
            f"the placement groups {groups}",
        )

    def double_bookings(self) -> list[str]:
        return [path.name for path in self.locks.glob("shared-*")]


@contextmanager
def shared_host(gpus: int) -> Iterator[SharedHost]:
    """Ray is not started yet. Everything is gone afterwards."""
    host = SharedHost(Path(tempfile.mkdtemp(prefix="r", dir="/tmp")), gpus)
    try:
        yield host
    finally:
        for pattern in ("a.log", *(f"session_*_*/logs/{name}" for name in ("worker*.err", "monitor.*", "raylet.out"))):
            for log in host.directory.glob(pattern):  # pytest shows this after a failure
                print(log.read_text()[-4000:])
        for connection in host.api._idle:
            connection.close()
        host.kill_ray()
        for run in host.directory.glob("data/node-*/run"):
            supervisors = Supervisors(run)
            for task in supervisors.known():
                supervisors.destroy(task)
            supervisors.quit_zygote()
            supervisors.close()
        unmount_all(host.directory)
        shutil.rmtree(host.directory, ignore_errors=True)
