"""What the process of `orch agent` does at its start and at a signal. One of five server hosts starts no Ray."""

import asyncio
import hmac
import resource
import signal
import socket
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest

from orch.cluster.agent import handover, lifetime
from orch.cluster.agent.auto_mode import MODE_FILE, must_follow, store_mode, with_last_mode
from orch.cluster.agent.daemon import Agent
from orch.cluster.agent.election import Vote
from orch.cluster.agent.handover import Handover, ray_settings
from orch.cluster.agent.node_starter import LOG_FILE
from orch.cluster.agent.settings import FLAGS_FILE
from orch.cluster.agent.status import Status, sign, verify
from orch.model.errors import StorageError, UserError
from orch.model.levels import Release
from tests.support.cases import cases
from tests.support.host_settings import OLD, settings_of
from tests.support.projects import write

DRAINS = {"drain_on_shutdown": "1", "leave_on_terminate": "true"}


@pytest.fixture
def settings(tmp_path):
    return replace(settings_of(tmp_path), servers=5, config_paths=())


@pytest.fixture
def live(monkeypatch):
    """Runs an agent that receives one of these signals in each step, and returns the number of steps."""

    async def run(settings, *signals):
        steps = []

        async def step(_):
            signal.raise_signal(signals[len(steps)])
            steps.append(1)

        monkeypatch.setattr(Agent, "step", step)
        monkeypatch.setattr(Agent, "pause", 60)
        async with asyncio.timeout(60):
            await lifetime.run_agent(settings)
        return len(steps)

    return run


async def test_the_stored_flags_are_those_of_the_last_start(settings, live):
    await live(replace(settings, flags=b'{"name": "a"}'), signal.SIGTERM)
    assert (settings.ray_dir / FLAGS_FILE).read_bytes() == b'{"name": "a"}'
    assert settings.ray_dir.stat().st_mode & 0o777 == 0o700
    await live(settings, signal.SIGINT)
    assert not (settings.ray_dir / FLAGS_FILE).exists()


@cases(
    ("head", "signals", "is_drained"),
    the_configured_signal_and_a_second_signal=(OLD, (signal.SIGTERM, signal.SIGTERM), True),
    another_signal=(OLD, (signal.SIGINT,), False),
    a_host_that_has_not_joined=(None, (signal.SIGTERM,), False),
)
async def test_a_drain_on_shutdown(settings, live, monkeypatch, head, signals, is_drained):
    events = []

    class Drain:
        is_over = False

        def __init__(self, _, head, plan):
            events.append(head)

        def close(self):
            events.append("closed")

    monkeypatch.setattr(Agent, "head", head)
    monkeypatch.setattr(lifetime, "ShutdownDrain", Drain)
    assert await live(replace(settings, leave=DRAINS), *signals) == len(signals)
    assert events == ([OLD, "closed"] if is_drained else [])


@pytest.mark.parametrize("has_changed", [False, True])
async def test_a_restarted_agent_keeps_its_ray_unless_rays_settings_have_changed(
    settings, live, monkeypatch, has_changed
):
    before = replace(settings, ray_port=1, ray_dir=settings.ray_dir.with_name("old")) if has_changed else settings
    left = Handover(
        ray_settings=ray_settings(before), ray_dir=str(before.ray_dir), head=OLD, term=1, ray_pid=0, ray_run="1"
    )
    resumed, killed = [], []

    async def kill(directory):
        killed.append(directory)

    monkeypatch.setenv(handover.VARIABLE, msgspec.json.encode(left).decode())
    monkeypatch.setattr(Agent, "resume", lambda _, given: resumed.append(given))
    monkeypatch.setattr(lifetime, "kill_own_ray", kill)
    await live(settings, signal.SIGTERM)
    assert (resumed, killed) == (([], [before.ray_dir, settings.ray_dir]) if has_changed else ([left], []))


@cases(
    ("files", "is_dedicated"),
    a_new_host=({}, True),
    an_earlier_shared_host=({"data/node-a/x": ""}, False),
    an_earlier_dedicated_host=({"data/node-a/x": "", f"ray/{LOG_FILE}": ""}, True),
    a_stored_mode=({f"data/{MODE_FILE}": "shared", f"ray/{LOG_FILE}": ""}, False),
)
def test_the_mode_in_which_an_automatic_host_starts(settings, tmp_path, files, is_dedicated):
    write(tmp_path, files)
    assert with_last_mode(replace(settings, follows_cluster=True)).is_dedicated == is_dedicated
    assert with_last_mode(settings) == settings


def status(**fields):
    return Status(**{"vote": Vote(host="a"), "address": ("", 1), "is_server": True, "versions": "", **fields})


@cases(
    ("own", "is_other_open", "follows"),
    a_decided_host=({"is_mode_open": False, "is_dedicated": True}, False, False),
    a_decided_cluster=({}, False, True),
    of_two_open_servers_the_dedicated=({"is_dedicated": True}, True, True),
    of_two_open_servers_the_shared=({}, True, False),
    a_client_waits_for_the_servers=({"is_dedicated": True, "is_server": False}, True, False),
)
def test_which_host_changes_its_mode(own, is_other_open, follows):
    assert must_follow(status(**{"is_mode_open": True, **own}), status(is_mode_open=is_other_open)) == follows


async def test_a_finished_drain_needs_no_second_signal(settings, live, monkeypatch):
    monkeypatch.setattr(Agent, "head", OLD)
    monkeypatch.setattr(lifetime, "ShutdownDrain", lambda *_: SimpleNamespace(is_over=True, close=bool))
    assert await live(replace(settings, leave=DRAINS), signal.SIGTERM) == 1


async def test_a_requested_restart_waits_for_a_handover_and_happens_once(settings, live, monkeypatch):
    requested, offers, executed = asyncio.Event(), iter([None, "first", "second"]), []
    requested.set()
    signals = iter([0, 0, 0, signal.SIGTERM])

    async def step(*_):
        return next(signals)

    monkeypatch.setattr(lifetime, "_step", step)
    monkeypatch.setattr(lifetime, "accept_requests", lambda _: requested)
    monkeypatch.setattr(lifetime, "re_execute", executed.append)
    monkeypatch.setattr(Agent, "handover", lambda _: next(offers))
    await live(settings)
    assert executed == ["first"]


def test_a_mode_that_cannot_be_stored_is_only_a_warning(settings, caplog):
    settings.data_dir.touch()
    store_mode(settings)
    assert "cannot store this host's mode" in caplog.text


async def test_only_a_server_host_needs_rays_port_and_many_open_files(settings, live, monkeypatch):
    limits = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1024, 4096))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limit: limits.append(limit))
    with socket.create_server((settings.ip, settings.ray_port)):
        assert await live(replace(settings, is_server=False), signal.SIGTERM) == 1
        with pytest.raises(UserError, match="Ray cannot listen"):
            await live(settings)
    assert (limits, settings.data_dir.stat().st_mode & 0o777) == ([], 0o711)
    await live(settings, signal.SIGTERM)
    assert limits == [(4096, 4096)]


async def test_a_second_agent_cannot_use_the_same_ray_directory(settings, monkeypatch):
    async def start_second_agent(*_):
        with pytest.raises(StorageError):
            await lifetime.run_agent(replace(settings, is_server=False))
        return signal.SIGTERM

    monkeypatch.setattr(lifetime, "_step", start_second_agent)
    await lifetime.run_agent(settings)


def test_a_status_needs_its_token_its_direction_and_its_form():
    line = sign(status(), b"token", b"request")
    assert verify(line, b"token", b"request") == status()
    assert verify(line, b"other", b"request") is verify(line, b"token", b"response") is None
    assert verify(hmac.digest(b"token", b"request[]", "sha256").hex().encode() + b" []", b"token", b"request") is None


@cases(
    ("other", "runs_beside"),
    the_next_release=({"release": Release(oldest=5, newest=6)}, True),
    another_ray=({"runtime": "Ray 3"}, False),
    a_release_without_a_common_level=({"release": Release(oldest=6, newest=7)}, False),
    the_same_versions_without_levels=({"versions": "own", "runtime": "", "release": Release()}, True),
)
def test_a_host_beside(other, runs_beside):
    own = {"versions": "own", "runtime": "Ray 2", "release": Release(oldest=4, newest=5)}
    assert status(**own).runs_beside(status(**{**own, "versions": "other", **other})) == runs_beside
