"""What an exec task sees and may change: its own root, the host's directories, its cgroup and its privileges."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from orch.actors.hosts.private_paths import named_by, of_this_host
from orch.common.interfaces import Mount
from orch.drivers.processes.isolated import IsolatedDriver, IsolationPolicy
from orch.drivers.processes.task_root import SHOWN
from orch.model.errors import DriverError
from orch.node.fs import mounts
from orch.node.processes.executor import Supervisors
from tests.support.driver_contract import TIMEOUT, Running

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.getuid() != 0 or not shutil.which("runc"), reason="exec needs root and runc"),
]
Run = Callable[..., str]


@pytest.fixture
def host() -> Iterator[Path]:
    """A directory that tasks see, with a hidden key, a protected file, a setuid program and a writable mount."""
    path = Path(subprocess.check_output(["mktemp", "-d", "/var/tmp/orch-host.XXXXXX"], text=True).strip())
    path.chmod(0o755)
    (path / "orch").mkdir()
    for name, mode in (("orch/key", 0o644), ("token", 0o644), ("public", 0o644), ("protected", 0o600)):
        (path / name).write_text("marker\n")
        (path / name).chmod(mode)
    Path(shutil.copy("/usr/bin/id", path)).chmod(0o4755)
    mounts.mount_memory(path / "below")
    (path / "below").chmod(0o777)
    yield path
    mounts.unmount(path / "below")
    shutil.rmtree(path)


@pytest.fixture(params=["runc", "crun"])
def driver(
    request: pytest.FixtureRequest, supervisors: Supervisors, host: Path, tmp_path: Path, monkeypatch: Any
) -> IsolatedDriver:
    monkeypatch.setattr("orch.drivers.processes.isolated.RUNTIMES", (request.param,))
    made = IsolatedDriver(supervisors, tmp_path / "b", (*SHOWN, str(host)), hidden=(f"{host}/orch", f"{host}/token"))
    if request.param == "crun" and not (info := made.fingerprint()).healthy:
        pytest.skip(f"crun cannot isolate tasks on this host: {info.health_description}")
    return made


@pytest.fixture
def task(driver: IsolatedDriver, tmp_path: Path) -> Running:
    running = Running(driver, tmp_path, {"command": "/bin/true"})
    driver.destroy_task(running.handle)
    return running


@pytest.fixture
def run(task: Running, tmp_path: Path) -> Run:
    """Runs a script in the directory of `task`, as a restart does, and returns its output."""

    def again(script: str, *volumes: Mount) -> str:
        (task.logs / "main.stdout.0").unlink(missing_ok=True)
        config = {"command": "/bin/sh", "args": ["-c", script]}
        handle = task.driver.start_task(replace(task.task, config=config, mounts=volumes))
        task.driver.wait_task(handle, TIMEOUT)
        task.driver.destroy_task(handle)
        assert mounts.mount_points(tmp_path) == ()
        return " ".join(task.output().split())

    return again


def test_what_a_task_sees(run: Run, host: Path) -> None:
    volumes = (
        Mount(host_path=str(host), task_path="/ro", read_only=True),
        Mount(host_path=str(host), task_path="/follows", read_only=True, propagation="host-to-task"),
        Mount(host_path=str(host), task_path="/rw"),
    )
    cases = {
        "echo $USER $LOGNAME": "nobody nobody",
        "echo 1 >state.db && cat /state.db": "1",
        "cat /sys/fs/cgroup/memory.max || cat /sys/fs/cgroup/memory/memory.limit_in_bytes": str(64 << 20),
        "grep ' /sys/fs/cgroup.* cgroup2\\? rw' /proc/mounts || echo read-only": "read-only",
        f"cat {host}/public": "marker",
        f"cat {host}/protected {host}/token {host}/orch/key /rw/token /ro/orch/key || echo hidden": "hidden",
        f"{host}/id -un; /rw/id -un": "nobody nobody",
        f"touch {host}/below/a /ro/below/b /follows/below/c /rw/below/d; ls /rw/below": "d",
        "mv /var /moved || chmod 777 / || echo fixed": "fixed",
    }
    assert run("; echo '|'; ".join(cases), *volumes).split(" | ") == list(cases.values())


def test_own_files_and_volumes_appear_among_those_of_the_host(run: Run, task: Running, host: Path) -> None:
    root = Path(task.task.task_dir)
    if (root / "bin").is_symlink():
        (root / "bin").unlink()
    for name in ("conf/app.conf", "etc/app.conf", "bin/app.conf", f".{host}/app.conf"):
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text("own\n")
    volumes = (
        Mount(host_path=str(host), task_path="/etc/orch-test/data"),
        Mount(host_path=f"{host}/public", task_path="/etc/orch-test.conf"),
    )
    script = f"""cat conf/app.conf /etc/app.conf /bin/app.conf {host}/app.conf; id -un
        cat /etc/orch-test/data/public /etc/orch-test.conf {host}/token {host}/orch/key /.host{host}/token"""
    for _ in range(2):
        assert run(script, *volumes) == "own own own own nobody marker marker"


def test_links_that_a_task_leaves_do_not_redirect_the_next_start(run: Run, task: Running, tmp_path: Path) -> None:
    outside, root = tmp_path / "outside", Path(task.task.task_dir)
    outside.mkdir()
    run(f"mv /local /old; ln -s {outside} /local")
    assert run("touch /local/x || echo dangling") == "dangling"
    for name in ("proc", "sys", "dev", "alloc", "usr", "etc", "var", ".host"):
        shutil.rmtree(root / name, ignore_errors=True)
        (root / name).symlink_to(outside)
    volume = Mount(host_path=str(tmp_path), task_path="/etc/orch-test")
    assert run("id -un; test -d /proc/self && test ! -L /proc && echo proc", volume) == "nobody proc"
    assert (list(outside.iterdir()), outside.stat().st_uid) == ([], 0)


@pytest.mark.parametrize("cap", ["dac_override", "setuid", "setgid", "chown", "fowner", "setfcap", "mknod"])
def test_capabilities_that_lead_to_root_need_an_option(supervisors: Supervisors, tmp_path: Path, cap: str) -> None:
    def under(options: dict[str, str]) -> IsolatedDriver:
        return IsolatedDriver(supervisors, tmp_path, policy=IsolationPolicy.of(options, "exec"))

    config = {"command": "/bin/true", "cap_add": [cap]}
    with pytest.raises(DriverError, match=r"exec\.allow_caps"):
        Running(under({}), tmp_path, config)
    assert under({"exec.allow_caps": cap}).validate(config) == under({"user.denylist": ""}).validate(config) == ()


def test_the_private_paths_of_a_host(monkeypatch: pytest.MonkeyPatch) -> None:
    options = {"keyring_file": "/k", "tls.key_file": "/t", "tls.ca_file": "/ca", "vault.prod.key_file": "/v"}
    assert named_by(options) == ("/k", "/t", "/v")
    for store in ("archive", "run_data"):
        assert named_by({f"{store}.url": "/a", f"{store}.credentials_file": "/c"}) == ("/a", "/c")
        assert named_by({f"{store}.url": "s3://a"}) == ()
    assert named_by({"podman.auth.config": "/p", "docker.tls.key": "/d", "consul.token_file": "/c"}) == (
        "/c",
        "/d",
        "/p",
    )
    monkeypatch.setenv("ORCH_CONFIG", "/usr/local/etc/a.hcl")
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", "/etc/ray-token")
    assert {"/etc/orch", "/usr/local/etc/a.hcl", "/etc/ray-token"} <= set(of_this_host())
