"""The private names of Ray: each exists in the installed Ray, and orch survives or explains a missing name."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from orch.cluster import startup
from orch.common.rpc import ray_internals
from orch.common.rpc.ray_internals import Private, find, require
from orch.model.errors import SystemFailure

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", Private)
def test_the_installed_ray_has_the_name(name: Private) -> None:
    assert find(name) is not None


@pytest.mark.parametrize(
    ("owner", "members"),
    [
        (Private.NODE, "start_api_server start_monitor start_log_monitor start_raylet get_session_dir_path"),
        (Private.LOG_MONITOR, "update_log_filenames open_closed_files check_log_files_and_publish_updates"),
        (Private.SERVICES, "start_ray_process ConsolePopen"),
        (Private.RAYLET, "persist_port RUNTIME_ENV_AGENT_PORT_NAME METRICS_AGENT_PORT_NAME METRICS_EXPORT_PORT_NAME"),
    ],
)
def test_the_installed_ray_has_the_members(owner: Private, members: str) -> None:
    assert [name for name in members.split() if not hasattr(require(owner), name)] == []


def test_the_installed_ray_has_the_start_command_that_orch_agent_runs() -> None:
    from ray._private.utils import get_ray_address_file

    assert "Ray runtime started" in inspect.getsource(require(Private.COMMAND_LINE).commands["start"].callback)
    assert Path(get_ray_address_file("ray")) == Path("ray/ray_current_cluster")


@pytest.fixture
def changed_ray(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.delattr("ray._private.state.state")
    monkeypatch.delattr("ray._private.state.available_resources_per_node")
    monkeypatch.delattr("ray._private.authentication.authentication_utils.is_token_auth_enabled")
    monkeypatch.delattr("ray.actor.ActorHandle._get_local_state")
    find.cache_clear()
    yield
    find.cache_clear()


@pytest.mark.usefixtures("changed_ray")
def test_a_missing_name_has_a_fallback_or_a_clear_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_AUTH_MODE", "token")
    assert ray_internals.requires_token()
    assert ray_internals.system_config() == {}
    assert not ray_internals.is_restarting(object())
    with pytest.raises(SystemFailure, match=r"lacks .*available_resources_per_node.*upgrade orch or install Ray 2"):
        ray_internals.available_by_node()


@pytest.mark.usefixtures("changed_ray")
def test_up_names_all_that_it_lacks_before_it_asks_a_host(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(startup, "make_plan", lambda *_: pytest.fail("asked the hosts"))
    with pytest.raises(SystemFailure) as caught:
        startup.up()
    assert re.findall(r"ray\.[\w.:]+", str(caught.value)) == [
        Private.AVAILABLE_RESOURCES.value,
        Private.DRAINING_NODES.value,
    ]


def test_no_other_module_imports_a_private_name() -> None:
    own, private = Path(ray_internals.__file__), re.compile(r"\bray(\(\))?\.(_(private|raylet|common)|core\.generated)")
    assert [path for path in own.parents[2].rglob("*.py") if private.search(path.read_text("utf-8"))] == [own]
