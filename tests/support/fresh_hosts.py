"""Fresh hosts for following the README: each has its own network, hostname, home, `/etc`, `/var/lib` and venv."""

from __future__ import annotations

import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

from uv import find_uv_bin

from tests.support import installed_bytecode
from tests.support.network import Network, network, run
from tests.support.wait import wait_until

ROOT = Path(__file__).parents[2]
SCP = '#!/bin/sh\n# scp -rp DIRECTORY HOST:\nexec cp -rp "$2" "$HOME/../../${3%:}/home/"\n'


class Hosts:
    """Commands run in a host's namespaces, and `export` lasts as in a shell session."""

    def __init__(self, root: Path, net: Network) -> None:
        self.root = root
        self.net = net
        self._holders: dict[str, subprocess.Popen[bytes]] = {}
        self._exports: dict[str, list[str]] = {host: [] for host in net.hosts}

    def boot(self) -> None:
        """No host has orch yet, only its wheel and, through a `.pth` file, its dependencies."""
        build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(self.root / "dist")]
        subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
        (self.root / "packages").mkdir()
        (self.root / "tmp").mkdir()  # each host mounts its own directory here
        for package in Path(find_spec("ray").origin).parents[1].iterdir():
            if not package.name.startswith("orch") and package.suffix != ".pth":
                (self.root / "packages" / package.name).symlink_to(package)
        for host in self.net.hosts:
            self._boot(host)

    def _boot(self, host: str) -> None:
        top = self.root / host
        for name in ("home", "lib", "overlay", "tmp"):
            (top / name).mkdir(parents=True)
        (top / "home" / "ray_bootstrap_config.yaml").write_text("{}\n")  # else Ray probes cloud metadata addresses
        shutil.copy(next((self.root / "dist").glob("*.whl")), top / "home")
        run(sys.executable, "-m", "venv", "--without-pip", str(top / "venv"))
        site = Path(sysconfig.get_path("purelib", "venv", {"base": str(top / "venv")}))
        (site / "dependencies.pth").write_text(f"{self.root / 'packages'}\n")
        for package in (self.root / "packages").glob("numpy*"):  # an isolated task cannot follow the links
            shutil.copytree(package, site / package.name, ignore=shutil.ignore_patterns("tests"))
        python = top / "venv" / "bin" / "python"
        programs = {
            "pip": f'#!/bin/sh\n{python} -m pip "$@" && exec {python} -I {installed_bytecode.__file__}\n',
            "ray": f"#!{python}\nfrom ray.scripts.scripts import main\nmain()\n",
            "scp": SCP,
        }
        for name, text in programs.items():
            python.with_name(name).write_text(text)
            python.with_name(name).chmod(0o755)
        names = "".join(f"{self.net.address(one)} {one}\n" for one in self.net.hosts)
        setup = f"""
            hostname {host}; mount --bind lib /var/lib; mount --bind tmp ../tmp
            mount -t tmpfs tmpfs overlay; mkdir overlay/upper overlay/work
            printf '127.0.0.1 localhost\\n{names}' > overlay/upper/hosts; : > overlay/upper/resolv.conf
            mount -t overlay overlay -o lowerdir=/etc,upperdir=overlay/upper,workdir=overlay/work /etc
            mkdir -p /etc/orch; mount -t tmpfs tmpfs /etc/orch; echo ready; exec sleep 7200"""
        # `ip netns exec` would hide the cgroups, which isolated tasks need
        command = ["nsenter", f"--net={self.net.path(host)}", "unshare", "--mount", "--uts", "sh", "-ec", setup]
        self._holders[host] = holder = subprocess.Popen(command, cwd=top, stdout=subprocess.PIPE)
        with holder.stdout as output:
            assert output.readline() == b"ready\n", f"host {host} did not boot"

    def enter(self, host: str) -> list[str]:
        """The start of a command line that runs on the host."""
        return ["nsenter", "-t", str(self._holders[host].pid), "--net", "--mount", "--uts"]

    def environment(self, host: str) -> dict[str, str]:
        top = self.root / host
        return {
            "HOME": str(top / "home"),
            "PATH": f"{top}/venv/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "TMPDIR": str(self.root / "tmp"),
            "PIP_NO_INDEX": "1",
            "PIP_QUIET": "1",
            "PIP_COMPILE": "0",
            "RAY_USAGE_STATS_ENABLED": "0",
            "RAY_USAGE_STATS_REPORT_URL": "off",
        }

    def run(self, host: str, command: str, *, code: int | None = 0, timeout: int = 400) -> str:
        """Run a shell command and return what it printed on both streams."""
        if command.startswith('eval "$('):  # the program runs once, as in a shell session
            self._exports[host].append(self.run(host, command.partition("$(")[2].partition(')"')[0]))
            return ""
        if command.startswith("export "):
            self._exports[host].append(command)
            return ""
        environment, started = self.environment(host), time.monotonic()
        script = "\n".join(["cd", *self._exports[host], command])
        enter = [*self.enter(host), "timeout", "-k", "5", str(timeout), "bash", "-c", script]
        with tempfile.TemporaryFile("w+") as output:  # Ray's daemons would hold a pipe open
            done = subprocess.run(
                enter, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False
            )
            output.seek(0)
            text = output.read()
        print(f"{host}$ {command}  # {time.monotonic() - started:.0f} s\n{text[:3000]}", flush=True)
        assert code in (None, done.returncode), f"{command} on {host} exited with {done.returncode}:\n{text}"
        return text

    def add_all_packages(self, host: str) -> None:
        """Put this checkout's packages into the host's own environment, where isolated tasks see them too."""
        site = sysconfig.get_path("purelib", "venv", {"base": str(self.root / host / "venv")})
        shutil.copy(find_uv_bin(), self.root / host / "venv/bin")
        for link in (self.root / "packages").iterdir():
            copy = ["cp", "--archive", "--remove-destination", str(link.resolve()), site]
            run(*copy, *["--link"] * (link.stat().st_dev == self.root.stat().st_dev))

    def write(self, host: str, path: str, text: str) -> None:
        self.run(host, f"printf %s {shlex.quote(text)} > {path}")

    def close(self) -> None:
        for host in self.net.hosts:
            self.net.signal(host, signal.SIGKILL)
        for holder in self._holders.values():
            holder.wait()
        wait_until(lambda: not any(self.net.signal(host, signal.SIGKILL) for host in self.net.hosts), "hosts to stop")


@contextmanager
def fresh_hosts(*names: str) -> Iterator[Hosts]:
    """The hosts have no default route and no DNS, so they reach only each other."""
    with network(*names) as net:
        root = Path(tempfile.mkdtemp(prefix="h", dir="/tmp"))  # short: socket paths have at most 107 bytes
        root.chmod(0o755)
        hosts = Hosts(root, net)
        try:
            hosts.boot()
            yield hosts
        finally:
            hosts.close()
            shutil.rmtree(root, ignore_errors=True)
