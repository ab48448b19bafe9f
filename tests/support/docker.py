"""A docker daemon for tests: the host's daemon if it responds, otherwise a private one that leaves nothing behind."""

from __future__ import annotations

import contextlib
import io
import os
import shutil
import signal
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from docker import APIClient
from docker.errors import DockerException

from tests.support.wait import wait_until

IMAGE = "orch-test:1"
"""A small busybox image, built from the host's own binary; nothing is downloaded."""


@contextmanager
def docker_daemon() -> Iterator[str]:
    """Address of a docker daemon that has `IMAGE`; skips the test if no daemon is available."""
    address = os.environ.get("DOCKER_HOST") or "unix:///var/run/docker.sock"
    if _is_responding(address):
        make_image(address)
        yield address
        return
    with private_daemon() as address:
        make_image(address)
        yield address


@contextmanager
def private_daemon() -> Iterator[str]:
    """Start dockerd with all its files in a private directory, and remove everything afterwards."""
    with PrivateDaemon() as daemon:
        yield daemon.address


class PrivateDaemon:
    """A private dockerd. Containers survive when it is killed and restarted; they survive a graceful shutdown
    only with `live_restore`.
    """

    def __init__(
        self, *, live_restore: bool = True, flags: tuple[str, ...] = (), data_root: Path | None = None
    ) -> None:
        if shutil.which("dockerd") is None or os.getuid() != 0:
            pytest.skip("starting a docker daemon needs dockerd and root")
        self._options = ("--live-restore", *flags) if live_restore else flags
        self._directory = Path(tempfile.mkdtemp(prefix="orch-docker-"))
        self._data_root = data_root or self._directory / "data"
        self.address = f"unix://{self._directory}/d.sock"
        self._process: subprocess.Popen[bytes] | None = None
        self._containerd: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Start the daemon and wait until it responds. Its containerd is a separate process, which keeps running."""
        directory = self._directory
        socket = directory / "containerd.sock"
        if self._containerd is None:
            self._containerd = self._run(
                "containerd", f"--root={directory}/c", f"--state={directory}/cs", f"--address={socket}"
            )
            wait_until(socket.exists, "containerd")
        (directory / "d.pid").unlink(missing_ok=True)
        self._process = process = self._run(
            "dockerd", *self._options, f"--containerd={socket}", f"--data-root={self._data_root}",
            f"--exec-root={directory}/exec", f"--pidfile={directory}/d.pid", f"--host={self.address}",
        )  # fmt: skip
        wait_until(lambda: _is_responding(self.address) or process.poll() is not None, "dockerd")
        if process.poll() is not None:
            pytest.skip(f"dockerd does not start: {(directory / 'log').read_text()[-500:]}")

    def _run(self, *command: str) -> subprocess.Popen[bytes]:
        with (self._directory / "log").open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def kill(self) -> None:
        """Kill the daemon; containers keep running."""
        assert self._process is not None
        self._process.kill()
        self._process.wait()

    def stop(self) -> None:
        """Stop the daemon gracefully, as an administrator would."""
        assert self._process is not None
        self._process.terminate()
        self._process.wait()

    @contextmanager
    def silent(self) -> Iterator[None]:
        """Make the daemon accept connections but never respond."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def __enter__(self) -> PrivateDaemon:
        try:
            self.start()
        except BaseException:
            _clean(self._directory)
            raise
        return self

    def __exit__(self, *_: object) -> None:
        assert self._process is not None
        try:
            if self._process.poll() is None:
                _remove_containers(self.address)
        finally:
            for process in (self._process, self._containerd):
                if process is not None:
                    process.terminate()
                    process.wait(30)
            _clean(self._directory)


def _is_responding(address: str, version: str = "auto") -> bool:
    try:
        with contextlib.closing(APIClient(address, version=version, timeout=5)) as client:
            return bool(client.ping())
    except DockerException, OSError:
        return False


def _remove_containers(address: str, version: str = "auto") -> None:
    with contextlib.closing(APIClient(address, version=version)) as client:
        for container in client.containers(all=True):
            client.remove_container(container["Id"], force=True)


def _clean(directory: Path) -> None:
    """Kill the daemon's remaining helper processes, then unmount and delete its directory."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if str(directory).encode() in (process / "cmdline").read_bytes():
                os.kill(int(process.name), signal.SIGKILL)
    mounts = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines() if str(directory) in line]
    for mount in reversed(mounts):
        subprocess.run(["umount", "-l", mount], check=False)
    shutil.rmtree(directory, ignore_errors=True)


def make_image(address: str, version: str = "auto") -> None:
    """Put busybox and its links into an image."""
    busybox = shutil.which("busybox")
    if busybox is None:
        pytest.skip("busybox (package busybox-static) is needed for test images")
    with contextlib.closing(APIClient(address, version=version)) as client:
        if any(IMAGE in (image["RepoTags"] or ()) for image in client.images()):
            return
        names = subprocess.run([busybox, "--list"], capture_output=True, text=True, check=True).stdout.split()
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add(busybox, "bin/busybox")
            for name in names:
                link = tarfile.TarInfo(f"bin/{name}")
                link.type, link.linkname = tarfile.SYMTYPE, "busybox"
                if name != "busybox":
                    tar.addfile(link)
            for name in ("tmp", "etc", "proc", "sys", "dev"):
                made = tarfile.TarInfo(name)
                made.type, made.mode = tarfile.DIRTYPE, 0o777
                tar.addfile(made)
        repository, tag = IMAGE.split(":")
        client.import_image_from_data(archive.getvalue(), repository, tag)
        if not any(str(name).endswith(IMAGE) for image in client.images() for name in image["RepoTags"] or ()):
            client.tag(f"{repository}:latest", repository, tag)  # podman drops the tag
