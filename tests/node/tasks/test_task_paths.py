"""For which host paths a task's start waits. A probe that fails stands for a mount that hangs."""

import threading
from types import SimpleNamespace

import pytest

from orch.common.interfaces import DeviceNode, LogFiles, Mount, TaskConfig
from orch.common.limits.deadlines import PathHangs
from orch.core.lifecycle import events
from orch.node.state.context import SetupFailed
from orch.node.tasks import task_paths
from tests.support.cases import cases

WAITING = events.waiting_for_path("/nfs")


@pytest.fixture
def context(monkeypatch):
    """A task on a host whose /nfs responds to the fourth probe."""
    hangs, notes = [True] * 3, []

    def probe(path):
        if path.endswith("nfs") and hangs:
            hangs.pop()
            raise PathHangs(path)

    for name, value in {"probe": probe, "probe_unless_recent": probe, "RETRY_SECONDS": 0}.items():
        monkeypatch.setattr(task_paths, name, value)
    shared = SimpleNamespace(closing=threading.Event())
    return SimpleNamespace(cancellation=threading.Event(), shared=shared, note=notes.append, notes=notes, hangs=hangs)


def await_paths(context, fields, **driver):
    task = TaskConfig(id="a.main", alloc_id="a", task_name="main", logs=LogFiles(folder="", name="main"), **fields)
    task_paths.await_paths(context, SimpleNamespace(**{"has_own_root": True, **driver}), task)


@cases(
    "fields, driver, waits",
    mount=({"mounts": (Mount(host_path="/nfs", task_path="/data"),)}, {}, True),
    device=({"devices": (DeviceNode(host_path="/nfs", task_path="/data"),)}, {}, True),
    container_volume=({"config": {"volumes": ["/a:/a", "/nfs:/data:ro"]}}, {}, True),
    container_mount=({"config": {"mount": {"source": "/nfs"}}}, {}, True),
    container_mounts=({"config": {"mounts": [{"type": "tmpfs"}, {"source": "/nfs"}]}}, {}, True),
    relative_volume=({"config": {"volumes": ["nfs:/nfs"]}}, {}, False),
    image=({"config": {"image_path": "/nfs"}}, {}, True),
    program_of_the_host=({"config": {"command": "/nfs"}}, {"has_own_root": False}, True),
    directory_of_the_host=({"config": {"work_dir": "/nfs"}}, {"has_own_root": False}, True),
    program_of_an_image=({"config": {"command": "/nfs"}}, {}, False),
    path_of_the_driver=({}, {"host_paths": ("/nfs",)}, True),
)
def test_a_hung(context, fields, driver, waits):
    await_paths(context, fields, **driver)
    assert (context.notes, not context.hangs) == ([WAITING] * waits, waits)


@pytest.mark.parametrize("path", ["/nfs", "/responsive"])
def test_a_cancelled_start_goes_no_further(context, path):
    context.cancellation.set()
    with pytest.raises(SetupFailed):
        await_paths(context, {}, host_paths=(path,))


def test_a_start_that_finds_a_hung_path_itself_is_repeated_once_that_path_responds(context):
    def launch():
        if context.hangs:
            raise PathHangs("/nfs")
        return "handle"

    assert (task_paths.launch_when_responsive(context, launch), context.notes) == ("handle", [WAITING])


def test_the_agents_shutdown_ends_the_wait_without_failing_the_task(context):
    context.shared.closing.set()
    with pytest.raises(task_paths.AgentClosing):
        await_paths(context, {}, host_paths=("/nfs",))
