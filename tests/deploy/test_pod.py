"""The KubeRay recipe as far as it runs without Kubernetes: uid 1000, a cgroup, no runc, and a replaced pod."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import yaml

from orch.actors.wiring.memory import offered_mb
from orch.cluster.dev_ray.own_ray import RAY_ENVIRONMENT, private_home
from orch.sdk.client.sync_client import Client
from tests.support.network import Network, network
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.ray_cluster import BIN
from tests.support.shared_host import eventually
from tests.support.wait import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.skipif(sys.platform != "linux", reason="needs cgroups")]

RECIPE = Path(__file__).parents[2] / "deploy/kuberay"
UID, MEMORY_MB = 1000, 4096
LIMITS = {"cpu": ("cpu.cfs_quota_us", 100_000), "memory": ("memory.limit_in_bytes", MEMORY_MB << 20)}
AS_USER = (
    "setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups",
    "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search",  # Python may be installed in root's home
)  # fmt: skip


class Pods:
    """Each pod has a network namespace and a home. All pods but the head share one volume and one cgroup."""

    def __init__(self, root: Path, net: Network, cgroups: list[Path]) -> None:
        self.root, self.net, self._cgroups = root, net, cgroups
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._token, self._head = RAY_TOKEN, f"{net.address('head')}:6379"
        self._spec = next(yaml.safe_load_all((RECIPE / "raycluster.yaml").read_text()))["spec"]
        (root / "pod.hcl").write_text((RECIPE / "pod.hcl").read_text().replace('"/data/', f'"{root}/volume/'))
        for name in ("volume", *net.hosts):
            (root / name).mkdir()
            os.chown(root / name, UID, UID)

    def _run(self, pod: str, *command: str) -> subprocess.Popen[bytes]:
        (container,) = self._spec["headGroupSpec"]["template"]["spec"]["containers"]
        environment = {
            **{name: value for name, value in os.environ.items() if name.startswith("ORCH_")},
            **RAY_ENVIRONMENT,
            **{one["name"]: one.get("value", self._token) for one in container["env"]},
            **private_home(self.root / pod),
            "ORCH_USER_HOME": str(self.root / pod), "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "1",
            "ORCH_CONFIG": str(self.root / "pod.hcl"), "PATH": f"{BIN}:/bin", "RAY_NODE_TYPE_NAME": "group",
            **({"RAY_ADDRESS": self._head} if command[0] == "orch" else {}),
        }  # fmt: skip
        os.chown(self.root / pod / "home", UID, UID)
        joins = "".join(f"echo $$ > {path}/cgroup.procs; " for path in self._cgroups if pod != "head")
        # `ip netns exec` would mount a /sys without cgroups
        enter = (str(shutil.which("nsenter")), f"--net=/run/netns/{self.net.inside(pod)[-1]}")
        with (self.root / f"{pod}.log").open("ab") as log:
            return subprocess.Popen(
                ["/bin/sh", "-ec", f'{joins}exec "$@"', "sh", *enter, *AS_USER, *command],
                env=environment, cwd=self.root / pod, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip

    def start(self, pod: str) -> None:
        """Run `ray start` with the manifest's parameters, and those that KubeRay derives from limits and labels."""
        group = self._spec["headGroupSpec"] if pod == "head" else self._spec["workerGroupSpecs"][0]
        given = {"num-cpus": 1, "memory": MEMORY_MB << 20, **group["rayStartParams"]}
        given["resources"] = json.loads(given.get("resources", '"{}"'))
        given["labels"] = ",".join(f"{name}={value}" for name, value in group["labels"].items())
        role = ("--head", "--include-dashboard=false") if pod == "head" else (f"--address={self._head}",)
        self._running[pod] = self._run(
            pod, "ray", "start", "--block", "--disable-usage-stats", *role, f"--temp-dir={self.root / pod}",
            f"--node-ip-address={self.net.address(pod)}", *(f"--{name}={value}" for name, value in given.items()),
        )  # fmt: skip
        log = self.root / f"{pod}.log"
        wait_until(lambda: b"Ray runtime started" in log.read_bytes() or self._running[pod].poll(), f"Ray in {pod}")
        assert self._running[pod].poll() is None

    def up(self, pod: str) -> None:
        assert self._run(pod, "orch", "up", "-servers", "1").wait() == 0

    def delete(self, pod: str) -> None:
        wait_until(lambda: not self.net.signal(pod, signal.SIGKILL), f"the processes of {pod} to exit")
        if pod in self._running:
            self._running.pop(pod).wait()


@pytest.fixture
def pods() -> Iterator[Pods]:
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if not LIMITS.keys() <= own.keys():
        pytest.skip("needs the cpu and memory controllers of cgroup v1")
    with network("head", "old", "new") as net, ExitStack() as stack:
        root = Path(tempfile.mkdtemp(prefix="p", dir="/tmp"))  # short, for Ray's socket paths
        stack.callback(shutil.rmtree, root, ignore_errors=True)
        root.chmod(0o755)
        cgroups = [Path(f"/sys/fs/cgroup/{name}{own[name]}", f"pod-{root.name}") for name in LIMITS]
        for path, (file, limit) in zip(cgroups, LIMITS.values(), strict=True):
            path.mkdir()
            stack.callback(path.rmdir)
            (path / file).write_text(str(limit))
        made = Pods(root, net, cgroups)
        for pod in net.hosts:
            stack.callback(made.delete, pod)
        yield made
        for log in root.glob("*.log"):  # pytest shows this after a failure
            print(log.read_text()[-3000:])


def test_a_pod_offers_its_limits_and_its_replacement_keeps_the_state(pods: Pods) -> None:
    pods.start("head")
    pods.start("old")
    pods.up("old")
    owner = Client(f"http://{pods.net.address('old')}:4646", OWNER)
    token = owner.put("/v1/acl/bootstrap").data["SecretID"]
    old, new = (Client(f"http://{pods.net.address(pod)}:4646", token) for pod in ("old", "new"))

    (stub,) = old.nodes()
    node: dict[str, Any] = old.get(f"/v1/node/{stub['ID']}").data
    resources = node["NodeResources"]
    assert resources["Cpu"]["CpuShares"] == resources["Processors"]["Topology"]["Cores"][0]["BaseSpeed"]
    assert resources["Memory"]["MemoryMB"] == offered_mb(MEMORY_MB << 20, 128 << 20, 1.0)
    drivers = ("python", "raw_exec", "exec", "docker")
    assert [name for name in drivers if node["Drivers"].get(name, {}).get("Healthy")] == ["python", "raw_exec"]

    starts = pods.root / "volume/starts"
    config = {"command": "/bin/sh", "args": ["-c", f"id -u >> {starts}; exec sleep 1000"]}
    group = {"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": config}]}
    old.register_job({"ID": "web", "TaskGroups": [group]})
    old.put("/v1/var/kept", {"Items": {"k": "v"}})
    wait_until(lambda: starts.exists() and starts.read_text() == f"{UID}\n", "the task to start")

    pods.delete("old")
    pods.start("new")
    assert eventually(lambda: new.get("/v1/var/kept").data, "the server in the new pod")["Items"] == {"k": "v"}
    wait_until(lambda: starts.read_text() == f"{UID}\n" * 2, "the task to start again")
    assert [(one["ID"], one["Status"]) for one in new.nodes()] == [(stub["ID"], "ready")]
    for connection in (*owner._idle, *old._idle, *new._idle):
        connection.close()
