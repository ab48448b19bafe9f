"""`orch dev` keeps its data between starts, unless it gets `-temporary`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from orch.cli.main import main
from orch.cluster.dev_ray.kept_data import SECRET_FILE, claimed, kept_directory, kept_secret
from orch.config.settings.records import ClusterSettings
from orch.model.errors import StorageError
from orch.sdk.launch.uploads.credentials import is_named_like_credentials
from tests.support.ports import free_port
from tests.support.wait import wait_until

ORCH = Path(sys.executable).with_name("orch")


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
@pytest.mark.parametrize("variable", ["", "relative"])
def test_the_data_is_in_the_state_directory(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, variable: str) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_STATE_HOME", variable)
    assert kept_directory(ClusterSettings()) == tmp_path / ".local/state/orch/dev/global-4646"
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    assert kept_directory(ClusterSettings()) == tmp_path / "orch/dev/global-4646"


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_the_data_of_root_is_where_tasks_of_other_users_reach_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/root")
    monkeypatch.delenv("XDG_STATE_HOME")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert kept_directory(ClusterSettings()) == Path("/var/lib/orch-dev/global-4646")


def test_other_ports_regions_and_fake_nodes_have_data_of_their_own() -> None:
    settings = ClusterSettings(), ClusterSettings(http_port=4656), ClusterSettings(region="../eu")
    directories = {*map(kept_directory, settings), kept_directory(ClusterSettings(), has_fake_nodes=True)}
    assert len(directories) == 4
    assert len({directory.parent for directory in directories}) == 1


def test_a_directory_has_one_cluster_at_a_time(tmp_path: Path) -> None:
    with claimed(tmp_path), pytest.raises(StorageError, match=f"in use by process {os.getpid()}"), claimed(tmp_path):
        pass
    with claimed(tmp_path) as directory:
        assert directory == tmp_path


def test_temporary_contradicts_a_data_directory(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["dev", "-temporary", f"-data-dir={tmp_path}"]) == 1
    assert "pass only one of them" in capsys.readouterr().err


def test_the_owners_secret_stays_with_the_data_and_is_private(tmp_path: Path) -> None:
    secret = kept_secret(tmp_path)
    assert kept_secret(tmp_path) == secret != kept_secret(tmp_path / "other")
    assert sys.platform == "win32" or (tmp_path / SECRET_FILE).stat().st_mode & 0o077 == 0
    assert is_named_like_credentials(SECRET_FILE)
    (tmp_path / SECRET_FILE).unlink()
    assert kept_secret(tmp_path) != secret


@contextmanager
def dev(home: Path, port: int, *flags: str) -> Iterator[Callable[..., str]]:
    """Yields a function that runs a command against the cluster, which ends as under `timeout`."""
    environment = {**os.environ, "HOME": str(home), "XDG_STATE_HOME": "", "ORCH_ADDR": f"http://127.0.0.1:{port}"}
    environment["DOCKER_HOST"] = f"unix://{home}/none"
    log, command = home / "log", [ORCH, "dev", f"-http-port={port}", *flags]

    def orch(*words: str) -> str:
        done = subprocess.run([ORCH, *words], env=environment, cwd=home / "project", capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with (
        log.open("w") as output,
        subprocess.Popen(command, env=environment, stdout=output, stderr=output, process_group=0) as process,
    ):
        try:
            wait_until(lambda: "Ctrl-C" in log.read_text() or process.poll() is not None, "orch dev", 240)
            assert process.poll() is None, log.read_text()
            yield orch
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGTERM)
    assert process.returncode == 0, log.read_text()


@pytest.mark.slow
def test_the_next_start_has_the_data_but_not_the_flags(tmp_path: Path) -> None:
    (project := tmp_path / "project").mkdir()
    (project / "train.py").write_text("open('model.txt', 'w').write('weights')\nprint('trained')\n")
    port = free_port()
    with dev(tmp_path, port, "-option=memory_total_mb=7777") as orch:
        orch("run", "-name=first", "train.py")
        variables = orch("context", "env")
        assert kept_secret(tmp_path / f".local/state/orch/dev/global-{port}") in variables
        orch("data", "put", "scripts", "train.py")
        assert '"MemoryMB": 7777' in orch("node", "status", "-self", "-json")
    with dev(tmp_path, port, "-temporary") as orch:
        assert "first" not in orch("ls")
        assert orch("context", "env") != variables
        orch("data", "put", "passing", "train.py")
    with dev(tmp_path, port) as orch:
        assert orch("context", "env") == variables
        assert "trained" in orch("logs", "first")
        orch("outputs", "first")
        assert (project / "model.txt").read_text() == "weights"
        assert [line.split()[0] for line in orch("data", "list").splitlines()[1:]] == ["scripts"]
        assert '"MemoryMB": 7777' not in orch("node", "status", "-self", "-json")
    assert [path.name for path in (tmp_path / ".local/state/orch/dev").iterdir()] == [f"global-{port}"]
