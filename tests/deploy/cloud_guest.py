"""A Debian guest that boots from user data, and a server that the guest can join.

The guest's only link is a tap device in the server's network namespace. That namespace forwards nothing, and the
guest has no default route.
"""

from __future__ import annotations

import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from orch.common.owner import owner_secret
from tests.deploy.provisioning import DEPLOY, files_of
from tests.support.network import Network, network, run
from tests.support.wait import wait_until

SERVER, GUEST = "192.0.2.1", "192.0.2.2"
PYTHON = "python{}.{}".format(*sys.version_info)
ORCH = str(Path(sys.executable).parent / "orch")
KERNEL = "root=/dev/vda rw console=ttyS0 mitigations=off panic=-1 loglevel=3 net.ifnames=0 systemd.getty_auto=no"
NETWORK = {
    "version": 1,
    "config": [{"type": "physical", "name": "eth0", "subnets": [{"type": "static", "address": f"{GUEST}/24"}]}],
}


def make_disk(source: Path, label: str, size: str) -> Path:
    image = source.with_suffix(".img")
    run("mkfs.ext4", "-q", "-L", label, "-d", str(source), str(image), size)
    return image


def build_wheels(directory: Path) -> None:
    """The manual's command, in a copy of the checkout, so that the build leaves nothing in the checkout."""
    with tempfile.TemporaryDirectory() as copy:
        for name in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(DEPLOY.parent / name, copy)
        shutil.copytree(DEPLOY.parent / "orch", f"{copy}/orch", ignore=shutil.ignore_patterns("__pycache__"))
        run(sys.executable, "-m", "pip", "wheel", "-c", str(DEPLOY / "constraints.txt"), "-w", str(directory), copy)


def copy_python(prefix: Path) -> None:
    """The guest cannot download a Python, so it gets this one. The times of the files keep their byte code valid."""
    assert sys.base_prefix != "/usr", "the guest cannot use the system's Python; create .venv from another"
    shutil.copytree(sys.base_prefix, prefix, symlinks=True, ignore=shutil.ignore_patterns("site-packages", "test"))


def install_dependencies(wheels: Path, environment: Path) -> None:
    """Do on this machine what takes too long under emulation. Of orch itself, only the byte code remains."""
    packages = environment / f"lib/{PYTHON}/site-packages"
    source = ("-c", str(DEPLOY / "constraints.txt"), "--no-index", "--find-links", str(wheels))
    run(sys.executable, "-m", "pip", "install", "--no-compile", "--target", str(packages), *source, "orch")
    subprocess.run([sys.executable, "-m", "compileall", "-qqf", "--invalidation-mode", "checked-hash", packages])
    run("find", str(packages / "orch"), "-type", "f", "!", "-name", "*.pyc", "-delete")
    shutil.rmtree(next(packages.glob("orch-*.dist-info")))
    (environment / "pip.conf").write_text("[install]\ncompile = false\n")


class Site:
    """The server runs on this machine, from the files of its user data."""

    def __init__(self, net: Network, home: Path) -> None:
        self.inside, self.home = net.inside("server"), home
        self.ray_token = secrets.token_hex(32)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(home)}
        self.processes: list[subprocess.Popen[bytes]] = []
        run(*self.inside, "sysctl", "-w", "net.ipv4.ip_forward=0")
        run(*self.inside, "ip", "tuntap", "add", "guest", "mode", "tap")
        run(*self.inside, "ip", "addr", "add", f"{SERVER}/24", "dev", "guest")
        run(*self.inside, "ip", "link", "set", "guest", "up")

    def start_server(self, user_data: str) -> None:
        (config := self.home / "config").mkdir()
        files = files_of(user_data)
        for name in ("agent.json", "extra.hcl"):
            (config / name).write_text(files[f"/etc/orch/{name}"])
        (self.home / "token").write_text(self.ray_token)
        local = {
            "data_dir": f"{self.home}/data",
            "ray": {"token_file": f"{self.home}/token", "dedicated": "auto"},
            "server": {"heartbeat_grace": "20m"},  # the guest's clock is slow
        }
        (config / "local.json").write_text(json.dumps(local))
        self._start("server", ORCH, "agent", "-config", str(config))
        wait_until(lambda: self.get("status/leader"), "a leader", timeout=240)
        self.environment["ORCH_TOKEN"] = owner_secret(self.ray_token)

    def boot(self, image: Path, user_data: str, disk: Path) -> None:
        """qemu presents the seed as a FAT disk with NoCloud's label. Changes to the disks are discarded.

        The guest's clock counts instructions, so that no timeout in the guest depends on the speed of the emulation.
        """
        (seed := self.home / "seed").mkdir()
        (seed / "user-data").write_text(user_data)
        (seed / "meta-data").write_text("instance-id: first\nlocal-hostname: worker\n")
        (seed / "network-config").write_text(yaml.safe_dump(NETWORK))
        self._start(
            "qemu", "qemu-system-x86_64", "-accel", "tcg", "-icount", "shift=0",
            "-cpu", "Nehalem", "-m", "3G", "-display", "none", "-serial", f"file:{self.home}/console.log",
            "-kernel", f"{image}/vmlinuz", "-initrd", f"{image}/initrd.img", "-append", KERNEL,
            "-drive", f"file={image}/disk,format=raw,if=virtio,snapshot=on",
            "-drive", f"file={disk},format=raw,if=virtio,snapshot=on",
            "-drive", f"driver=vvfat,dir={seed},label=CIDATA,if=virtio,readonly=on",
            "-nic", "tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci",
            "-device", "virtio-rng-pci",
        )  # fmt: skip

    def console(self) -> str:
        assert all(process.poll() is None for process in self.processes), "the server or qemu has exited"
        path = self.home / "console.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def orch(self, *words: str, text: str = "") -> str:
        command = [*self.inside, ORCH, *words]
        done = subprocess.run(command, env=self.environment, input=text, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def get(self, path: str) -> Any:
        """The API's response; None if the request failed. Callers poll, and the guest needs the CPU."""
        time.sleep(1)
        header = f"X-Nomad-Token: {self.environment.get('ORCH_TOKEN', '')}"
        command = [*self.inside, "curl", "-sf", "-m", "30", "-H", header, f"http://127.0.0.1:4646/v1/{path}"]
        return json.loads(subprocess.run(command, env=self.environment, capture_output=True).stdout or "null")

    def _start(self, name: str, *command: str) -> None:
        with (self.home / f"{name}.log").open("wb") as log:
            self.processes.append(
                subprocess.Popen(
                    [*self.inside, *command], env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            )


@contextmanager
def site() -> Iterator[Site]:
    with network("server") as net, tempfile.TemporaryDirectory(prefix="og") as home:  # short, for Ray's socket paths
        made = Site(net, Path(home))
        try:
            yield made
        finally:
            wait_until(lambda: not net.signal("server", signal.SIGKILL), "the server and the guest to exit")
            for process in made.processes:
                process.wait()
            for log in sorted(made.home.glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')}")
