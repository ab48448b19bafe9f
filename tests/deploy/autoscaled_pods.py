"""A Ray cluster of pods without privileges, which Ray's autoscaler starts and removes.

A pod has its own network, PID, mount and UTS namespaces, a memory cgroup and an empty data directory. Its process 1 is
`ray start`, as uid 1000 and with the environment of deploy/kuberay/. All processes of a pod die with process 1.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from math import inf
from pathlib import Path

import psutil
import pytest
import yaml

from orch.cluster.dev_ray.own_ray import RAY_ENVIRONMENT, private_home
from tests.support.network import Network, network, run
from tests.support.owner import RAY_TOKEN
from tests.support.ray_cluster import BIN
from tests.support.wait import wait_until

CHECKOUT = Path(__file__).parents[2]
RECIPE = CHECKOUT / "deploy/kuberay"
UID = 1000
AS_USER = ("setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups", "--no-new-privs")
MEMORY_MB = 2048
NOTICE_SECONDS = 30
IDLE_SECONDS = 10
MAX_WORKERS = 3
ADDRESSES = 40
"""No pod gets the address of an earlier pod."""


@dataclass
class Pod:
    name: str
    order: Path
    process: subprocess.Popen[bytes]
    """`unshare`, whose only child is the pod's process 1."""
    kill_at: float = inf
    has_outlasted_notice: bool = False

    @property
    def is_running(self) -> bool:
        return self.process.poll() is None

    def first_process(self) -> psutil.Process:
        return psutil.Process(self.process.pid).children()[0]


class Pods:
    """Plays Kubernetes. `shared` is a directory that the test and all pods can write."""

    def __init__(self, root: Path, net: Network, cgroup: Path) -> None:
        self.root, self.net, self._cgroup = root, net, cgroup
        self.shared, self._orders = self._own_directory("shared"), self._own_directory("orders")
        self.started: list[Pod] = []
        """The head comes first."""
        self._token = RAY_TOKEN
        self._is_closing = threading.Event()
        self._controller = threading.Thread(target=self._control)
        (root / "data").mkdir()
        (root / "pod.hcl").write_text((RECIPE / "pod.hcl").read_text().replace('"/data/', f'"{root}/data/'))

    def start(self) -> None:
        """Start the head, with an autoscaler that may remove every worker."""
        worker = {"resources": {"CPU": 2, "memory": MEMORY_MB << 20}, "min_workers": 0, "max_workers": MAX_WORKERS}
        provider = {"type": "external", "module": "tests.deploy.pod_provider.Provider", "orders": str(self._orders)}
        config = {
            "cluster_name": "pods", "max_workers": MAX_WORKERS, "idle_timeout_minutes": IDLE_SECONDS / 60, "auth": {},
            "provider": {**provider, "disable_node_updaters": True, "disable_launch_config_check": True},
            "head_node_type": "head",
            "available_node_types": {
                "head": {"resources": {"CPU": 0}, "node_config": {}, "max_workers": 0},
                "spot": {**worker, "node_config": {}},
            },
            "file_mounts": {}, "cluster_synced_files": [], "initialization_commands": [], "setup_commands": [],
            "head_setup_commands": [], "worker_setup_commands": [],
            "head_start_ray_commands": [], "worker_start_ray_commands": [],
        }  # fmt: skip
        (self.root / "autoscaler.json").write_text(json.dumps(config))
        order = self._orders / "head.json"
        order.write_text(json.dumps({"ray-node-type": "head", "ray-user-node-type": "head"}))
        self._start_pod(
            order, "head", "--head", "--include-dashboard=false", "--num-cpus=0", "--labels=orch/client=false",
            f"--autoscaling-config={self.root}/autoscaler.json",
        )  # fmt: skip
        wait_until(lambda: "Ray runtime started" in self.log(self.head) or not self.head.is_running, "Ray's head")
        assert self.head.is_running, self.log(self.head)
        self._controller.start()

    def close(self) -> None:
        self._is_closing.set()
        if self._controller.is_alive():
            self._controller.join()
        for pod in self.started:
            pod.process.kill()
            pod.process.wait()
        for pod in self.started:
            wait_until(lambda name=pod.name: not self.net.signal(name, signal.SIGKILL), f"the end of {pod.name}")
            wait_until(lambda name=pod.name: not (self._cgroup / name / "tasks").read_text(), "an empty cgroup")
            (self._cgroup / pod.name).rmdir()

    @property
    def head(self) -> Pod:
        return self.started[0]

    def workers(self) -> list[Pod]:
        return [pod for pod in self.started[1:] if pod.is_running]

    def log(self, pod: Pod) -> str:
        """The output of `ray start`."""
        return (self.root / f"{pod.name}.log").read_text()

    def evict(self, pod: Pod) -> None:
        """Send SIGTERM now, and SIGKILL at the end of the notice."""
        pod.kill_at = time.monotonic() + NOTICE_SECONDS
        pod.first_process().terminate()

    def orch(self, pod: Pod, *arguments: str, token: str = "") -> subprocess.CompletedProcess[str]:
        """Run the CLI in a pod, as `kubectl exec` does."""
        enter = ("nsenter", f"--target={pod.first_process().pid}", "--net", "--pid", "--mount", "--uts")
        environment = {**self._environment(pod.name), "ORCH_TOKEN": token, "RAY_ADDRESS": self._ray_address}
        command = [*enter, *AS_USER, "orch", *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    @property
    def _ray_address(self) -> str:
        return f"{self.net.address('head')}:6379"

    def _control(self) -> None:
        """Start a pod for each new order, kill the pods whose order or notice has ended, and forget the dead."""
        while not self._is_closing.wait(0.1):
            for order in set(self._orders.glob("*.json")) - {pod.order for pod in self.started}:
                labels = "--labels=ray.io/node-group=spot,ray.io/market-type=spot"
                self._start_pod(order, "spot", f"--address={self._ray_address}", "--num-cpus=2", labels)
            for pod in self.started:
                if not pod.is_running:
                    pod.order.unlink(missing_ok=True)
                elif time.monotonic() > pod.kill_at:
                    pod.has_outlasted_notice = True
                    pod.process.kill()
                elif not pod.order.exists():
                    pod.process.kill()

    def _start_pod(self, order: Path, node_type: str, *flags: str) -> None:
        name = self.net.hosts[len(self.started)]
        home, data = self._own_directory(name), self._own_directory(f"{name}/data")
        environment = {**self._environment(name), "RAY_CLOUD_INSTANCE_ID": order.stem, "RAY_NODE_TYPE_NAME": node_type}
        os.chown(environment["HOME"], UID, UID)
        cgroup = self._cgroup / name
        cgroup.mkdir()
        (cgroup / "memory.limit_in_bytes").write_text(str(MEMORY_MB << 20))
        unused_address = f"{self.net.own_address.rpartition('.')[0]}.253"  # so the default route leads nowhere
        run(*self.net.inside(name), "ip", "route", "add", "default", "via", unused_address)
        setup = [
            f"echo 0 > {cgroup}/cgroup.procs",
            f"hostname {name}",
            f"mount --bind {data} {self.root}/data",
            *_exposing_python(self._own_directory(f"{name}/mounts")),
            'exec "$@"',
        ]
        command = [
            "nsenter", f"--net={self.net.path(name)}", "unshare", "--pid", "--mount-proc", "--uts", "--fork",
            "sh", "-ec", "\n".join(setup), "sh", *AS_USER, "--pdeathsig=KILL",
            "ray", "start", "--block", "--disable-usage-stats", f"--temp-dir={home}", f"--memory={MEMORY_MB << 20}",
            f"--node-ip-address={self.net.address(name)}", "--object-store-memory=134217728", *flags,
        ]  # fmt: skip
        with (self.root / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(
                command, env=environment, cwd=home, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self.started.append(Pod(name, order, process))

    def _environment(self, name: str) -> dict[str, str]:
        manifest = next(yaml.safe_load_all((RECIPE / "raycluster.yaml").read_text()))
        (container,) = manifest["spec"]["headGroupSpec"]["template"]["spec"]["containers"]
        return {
            **{key: value for key, value in os.environ.items() if key.startswith("ORCH_")},
            **RAY_ENVIRONMENT,
            **{variable["name"]: variable.get("value", self._token) for variable in container["env"]},
            **private_home(self.root / name),
            "ORCH_USER_HOME": str(self.root / name), "ORCH_CONFIG": str(self.root / "pod.hcl"),
            "PATH": f"{BIN}:/usr/bin:/bin", "PYTHONPATH": str(CHECKOUT),
            "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "1", "RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S": str(NOTICE_SECONDS),
            "RAY_enable_autoscaler_v2": "1", "AUTOSCALER_UPDATE_INTERVAL_S": "1", "RAY_enable_worker_prestart": "0",
        }  # fmt: skip

    def _own_directory(self, name: str) -> Path:
        path = self.root / name
        path.mkdir()
        os.chown(path, UID, UID)
        return path


def _exposing_python(staging: Path) -> list[str]:
    """The commands that let a pod's user reach Python and the checkout, if those are in root's home."""
    home = Path.home()
    hidden = sorted({path for path in (Path(sys.base_prefix), CHECKOUT) if path.is_relative_to(home)})
    commands = []
    for path in hidden:
        target = shlex.quote(str(staging / path.relative_to(home)))
        commands += [f"mkdir -p {target}", f"mount --bind {shlex.quote(str(path))} {target}"]
    return [*commands, f"mount --rbind {staging} {home}"] if hidden else []


@contextmanager
def autoscaled_pods() -> Iterator[Pods]:
    """A running head without workers. Everything is gone afterwards."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" not in own:
        pytest.skip("needs the memory controller of cgroup v1")
    with network("head", *(f"pod-{number}" for number in range(1, ADDRESSES))) as net, ExitStack() as stack:
        root = Path(tempfile.mkdtemp(prefix="p", dir="/tmp"))  # short, for Ray's socket paths
        stack.callback(shutil.rmtree, root, ignore_errors=True)
        root.chmod(0o755)
        cgroup = Path(f"/sys/fs/cgroup/memory{own['memory']}", f"pods-{root.name}")
        cgroup.mkdir()
        stack.callback(cgroup.rmdir)
        pods = Pods(root, net, cgroup)
        stack.callback(pods.close)
        stack.callback(_print_logs, root)
        pods.start()
        yield pods


def _print_logs(root: Path) -> None:
    """pytest shows the output after a failure."""
    for pattern in ("*.log", "*/session_2*/logs/worker*.err", "head/session_2*/logs/monitor.err"):
        for log in sorted(root.glob(pattern)):
            lines = [line for line in log.read_text().splitlines() if not line.startswith(":")]  # Ray's markers
            if lines:
                print(f"--- {log.relative_to(root)}", *lines[-60:], sep="\n")
