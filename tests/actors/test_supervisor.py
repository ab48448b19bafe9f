"""An actor that cannot use its disk or directory reports the error and keeps retrying."""

from __future__ import annotations

import inspect
import os
import socket
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from orch.actors import supervisor
from orch.actors.supervisor import Shell
from orch.cluster import dev
from orch.common.platform import LINUX
from orch.common.rpc.transport import open_envelope
from orch.config.settings.records import ClusterSettings
from orch.model.encoding.codec import unpack
from orch.model.errors import StorageError, SystemFailure, UserError
from tests.support.cluster import until

TRIES: list[bytes] = []


class Echo:
    async def handle(self, method: str, payload: bytes) -> bytes:
        return payload


def make_at_third_try(config: bytes) -> Echo:
    TRIES.append(config)
    if len(TRIES) < 3:
        raise StorageError("the folder is in use")
    return Echo()


def make_echo(config: bytes) -> Echo:
    return Echo()


@pytest.fixture(autouse=True)
def _keep_the_process_name():
    name = psutil.Process().name()
    yield
    if LINUX:
        Path("/proc/self/comm").write_text(name)


@pytest.mark.skipif(not LINUX, reason="only Linux lets a process change its name")
@pytest.mark.parametrize("role", [supervisor.OrchServer, supervisor.OrchNode, supervisor.OrchScheduler])
async def test_an_actor_names_its_process_without_the_help_of_ray(role) -> None:
    role(f"{__name__}:make_echo", b"")
    assert psutil.Process().name() == f"ray::{role.__name__}"[:15]


async def test_an_actor_that_cannot_start_retries_and_reports_the_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor.Shell, "retry_seconds", 0.01)
    TRIES.clear()
    shell = Shell(f"{__name__}:make_at_third_try", b"settings")
    assert unpack(open_envelope(await shell.handle("ping", b"")), dict)["trouble"] == "the folder is in use"
    with pytest.raises(SystemFailure, match="the folder is in use"):
        open_envelope(await shell.handle("anything", b""))
    await until(lambda: len(TRIES) == 3)
    assert open_envelope(await shell.handle("anything", b"hello")) == b"hello"


def test_a_port_in_use_is_reported_before_anything_starts() -> None:
    with socket.create_server(("127.0.0.1", 0)) as other, pytest.raises(UserError, match="Choose another port"):
        port = other.getsockname()[1]
        with dev(ClusterSettings(http_port=port), temporary=True):
            pass


def test_clusters_in_one_process_share_the_first_ray_auth_token() -> None:
    tokens = set()
    with socket.create_server(("127.0.0.1", 0)) as other:
        for _ in range(2):
            with suppress(UserError), dev(ClusterSettings(http_port=other.getsockname()[1]), temporary=True):
                pass
            tokens.add(os.environ["RAY_AUTH_TOKEN"])
    assert len(tokens) == 1


def test_actors_have_the_methods_that_earlier_releases_know() -> None:
    names = {name for name, _ in inspect.getmembers(Shell, inspect.isfunction)}
    assert names == {"__init__", "_start", "exchange", "handle", "pulse"}


def test_a_program_that_declares_actors_keeps_its_event_loops(monkeypatch):
    monkeypatch.delenv("RAY_USE_UVLOOP", raising=False)
    supervisor._actor_class.__wrapped__(supervisor.OrchNode)
    assert "RAY_USE_UVLOOP" not in os.environ


def test_an_actor_that_ray_creates_gets_the_standard_event_loop(monkeypatch):
    calls = []
    monkeypatch.setenv("RAY_USE_UVLOOP", "1")
    monkeypatch.setattr(supervisor, "use_standard_loops", lambda: calls.append(os.environ["RAY_USE_UVLOOP"]))
    Shell(f"{__name__}:make_echo", b"")
    assert calls == []
    supervisor.OrchNode.__new__(supervisor.OrchNode)
    assert calls == ["0"]


def test_a_suspended_actor_may_restart_and_may_be_missing(monkeypatch):
    killed = []

    def get_actor(name, namespace):
        if (name, namespace) != ("orch-server-1", supervisor.RAY_NAMESPACE):
            raise ValueError(name)
        return "handle"

    monkeypatch.setattr("ray.get_actor", get_actor)
    monkeypatch.setattr("ray.kill", lambda handle, no_restart=True: killed.append((handle, no_restart)))
    for name in ("broker-1", "server-1"):
        supervisor.suspend_actor(name)
    assert killed == [("handle", False)]
