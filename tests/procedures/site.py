"""Hosts on which the manual's commands run as they are written.

Each host has its own network and mount namespaces, with a private `/etc`, `/opt`, `/var/lib` and home. Two scripts
stand in for `systemctl` and `scp`; tests/survival/test_systemd.py runs the unit under a real systemd.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from tests.support.manual.examples import example
from tests.support.network import Network, network
from tests.support.paths import ROOT
from tests.support.wait import wait_until

BIN = Path(sys.executable).parent
SECONDS = 600
BOOT = """
hostname $1
mount --bind lib /var/lib
for name in etc opt; do
    mount -t overlay overlay -o lowerdir=/$name,upperdir=$name,workdir=$name.work /$name
done
rm -rf /etc/orch /opt/orch
mkdir -p /etc/orch /etc/systemd/system /opt/orch/bin
cp --remove-destination ../hosts /etc/hosts
cp "$2/deploy/orch.service" /etc/systemd/system/
ln -s "$3/orch" /opt/orch/bin/orch
echo ready
exec sleep infinity
"""
SYSTEMCTL = """#!/bin/sh -e
start() {
    setsid $(sed -n 's/^ExecStart=//p' /etc/systemd/system/orch.service) </dev/null >>~/../journal 2>&1 &
    echo $! >~/../agent.pid
}
stop() {
    pid=$(cat ~/../agent.pid)
    kill $pid
    while grep -qs . /proc/$pid/cmdline; do sleep 0.1; done
}
case "$*" in
    "start orch" | "enable --now orch") start ;;
    "stop orch" | "disable --now orch") stop ;;
    "restart orch") stop; start ;;
    *) exit 64 ;;
esac
"""
SCP = """#!/bin/sh -e
[ "$1" = -p ]
cp -p "$2" ~/../../"${3%%:*}/root${3#*:}"
"""
TEST_SETTINGS = """
client {
  network_interface = "eth0"
  options { "cloud.metadata_url" = "off" }
}
plugin "raw_exec" {
  config { enabled = true }
}
"""


def steps(page: str, marker: str) -> list[str]:
    """The parts of an example. Each starts with a comment line that says where and when it runs."""
    return re.split(r"^(?=# )", example(page, marker), flags=re.MULTILINE)[1:]


class Site:
    """The hosts of one cluster. All share the working directory `root/work`, as if an operator carried its files."""

    def __init__(self, root: Path, net: Network) -> None:
        self.root = root
        self.net = net
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.variables: dict[str, str] = {}
        self.files: dict[str, str] = {}
        """What each host gets that is installed from now on, by path."""
        self._began = time.monotonic()
        (root / "work").mkdir()
        (root / "bin").mkdir()
        for name, text in {"systemctl": SYSTEMCTL, "scp": SCP}.items():
            (root / "bin" / name).write_text(text)
            (root / "bin" / name).chmod(0o755)
        names = "".join(f"{net.address(host)} {host}\n" for host in net.hosts)
        (root / "hosts").write_text(f"127.0.0.1 localhost\n{names}")

    def install(self, host: str, servers: Sequence[str], settings: str = "") -> None:
        """Boot a host that has orch, its files and the cluster's token. The agent does not run yet."""
        directory = self.root / host
        for name in ("lib", "etc", "etc.work", "opt", "opt.work", "home"):
            (directory / name).mkdir(parents=True)
        command = [*self.net.inside(host), "unshare", "--mount", "--uts", "sh", "-ec", BOOT, "sh", host, ROOT, BIN]
        init = subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        with init.stdout as output:
            assert output.readline() == b"ready\n", "cannot mount the host's private directories"
        (directory / "root").symlink_to(f"/proc/{init.pid}/root")
        peer = next(iter(self.running), "")
        self.running[host] = init
        if peer:
            self.run(peer, f"scp -p /etc/orch/ray-token {host}:/etc/orch/")
        else:
            self.run(host, example("deployment.md", "openssl rand"))
        self.configure(host, servers)
        self.path(host, "/etc/orch/test.hcl").write_text(TEST_SETTINGS + settings)
        for path, text in self.files.items():
            self.path(host, path).touch(0o600)
            self.path(host, path).write_text(text)

    def configure(self, host: str, servers: Sequence[str]) -> None:
        """Write the manual's `agent.hcl` for these server hosts."""
        text = example("deployment.md", "bootstrap_expect = 3").replace("= 3", f"= {len(servers)}")
        addresses = json.dumps([self.net.address(server) for server in servers])
        self.path(host, "/etc/orch/agent.hcl").write_text(re.sub(r"\[.*\]", addresses, text))

    def path(self, host: str, path: str) -> Path:
        """A file as a running host sees it."""
        return self.root / host / "root" / path.lstrip("/")

    def attempt(self, host: str, script: str) -> subprocess.CompletedProcess[str]:
        """Run a script on a host, up to its first failing command."""
        environment = {
            "PATH": f"{self.root}/bin:{BIN}:{os.environ['PATH']}",
            "HOME": str(self.root / host / "home"),
            **self.variables,
        }
        enter = ["nsenter", f"--target={self.running[host].pid}", "--mount", "--net", "--uts"]
        command = [*enter, "bash", "-euo", "pipefail", "-c", f"cd {self.root}/work\n{script}"]
        return subprocess.run(
            command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS
        )

    def run(self, host: str, script: str) -> str:
        """The output of a script that must succeed."""
        print(f"[{time.monotonic() - self._began:.0f} s] {host}$ {script.strip()}", flush=True)
        done = self.attempt(host, script)
        print(done.stdout + done.stderr, end="", flush=True)
        assert done.returncode == 0, f"{script}\n{done.stdout}\n{done.stderr}"
        return done.stdout

    def run_on(self, hosts: Sequence[str], script: str) -> None:
        """Run a script on several hosts at the same time."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: self.run(host, script), hosts))

    def api(self, host: str, path: str):
        """The response to a GET; None if the request failed."""
        done = self.attempt(host, f"orch operator api '/v1/{path}'")
        with suppress(ValueError):
            return json.loads(done.stdout) if done.returncode == 0 else None
        return None

    def wait(self, condition, what: str):
        print(f"[{time.monotonic() - self._began:.0f} s] waiting for {what}", flush=True)
        return wait_until(condition, what, timeout=SECONDS / 2, interval=2.0)

    def voters(self, host: str) -> dict[str, str]:
        """The Raft ID of each healthy voter, by host."""
        servers = (self.api(host, "operator/autopilot/health") or {}).get("Servers", ())
        return {one["Name"].partition(".")[0]: one["ID"] for one in servers if one["Voter"] and one["Healthy"]}

    def nodes(self, host: str) -> set[str]:
        """The hosts whose node is ready."""
        return {node["Name"] for node in self.api(host, "nodes") or () if node["Status"] == "ready"}

    def wait_until_whole(self, *hosts: str) -> None:
        """Until exactly these hosts have a healthy voter, and each has a ready node."""
        self.wait(lambda: self.voters(hosts[0]).keys() == set(hosts) <= self.nodes(hosts[0]), f"hosts {hosts}")

    def heads(self) -> list[str]:
        """The hosts that run a Ray head."""
        return [host for host in self.running if "gcs_server" in self.programs(host)]

    def programs(self, host: str) -> list[str]:
        """The names of a host's processes."""
        names = []
        for pid in self.net.pids(host):
            with suppress(psutil.Error):
                names.append(psutil.Process(pid).name())
        return names

    def journal(self, *hosts: str) -> str:
        """The output of these hosts' agents."""
        paths = (self.root / host / "journal" for host in hosts)
        return "".join(path.read_text() for path in paths if path.exists())

    def vanish(self, *hosts: str) -> None:
        """The hosts go for good. They close no connection, and refuse none."""
        for host in hosts:
            subprocess.run([*self.net.inside(host), "ip", "link", "set", "eth0", "down"], check=True)
            self.net.signal(host, signal.SIGSTOP)
        for host in hosts:
            wait_until(lambda host=host: not self.net.signal(host, signal.SIGKILL), f"the processes of {host} to exit")
            self.running.pop(host).wait()


@contextmanager
def site(*hosts: str) -> Iterator[Site]:
    """A network for these hosts, of which none is installed yet."""
    with network(*hosts) as net:
        root = Path(tempfile.mkdtemp(prefix="op"))
        root.chmod(0o711)
        made = Site(root, net)
        try:
            yield made
        finally:
            made.vanish(*made.running)
            for log in sorted((*root.glob("*/journal"), *root.glob("*/lib/orch/ray/orch-up.log"))):
                print(f"--- {log}\n{log.read_text()}")
            shutil.rmtree(root, ignore_errors=True)
