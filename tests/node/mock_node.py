"""A real node whose tasks are those of the mock driver, so that no process starts."""

import errno
import tempfile
from contextlib import closing

import pytest

from orch.core.lifecycle.restart import ExitResult
from orch.drivers.mock import MockDriver
from orch.model.jobs.options import JobOptions
from orch.node import runtime
from orch.node.watchers import host_watch
from tests.support.node import TestNode, job
from tests.support.wait import wait_until


def mock_node(directory, **settings):
    return closing(TestNode(directory, {"mock_driver": MockDriver()}, **settings))


@pytest.fixture
def node(tmp_path):
    with mock_node(tmp_path) as made:
        yield made


def mock_job(*tasks, orch=None, type="batch", **group):
    """A job whose tasks run until the test ends them. `orch` is the job's `orch` block."""
    defaults = {"Driver": "mock_driver", "Config": {"run_for": "1h"}}
    made = job(*({**defaults, **task} for task in tasks or [{}]), type=type, **group)
    return made if orch is None else made.changed(orch=JobOptions.model_validate(orch))


def start(node, wanted, **fields):
    """The runner of a new allocation, once all of its tasks run."""
    runner = node.client.runner(node.submit(wanted, **fields).id)
    wait_until(lambda: runner.running_tasks() == runner.tasks, "the start")
    return runner


def exit_task(runner, code=0, task="main"):
    driver, handle = runner.running(task)
    driver._tasks[handle.id].end(ExitResult(exit_code=code))


def outcome(runner):
    """The client status, once the allocation has finished."""
    wait_until(lambda: runner.is_finished, "the allocation's end")
    return runner.state.status[0]


def event_types(runner, task="main"):
    return [event.type for event in runner.state.tasks[task].events]


def messages(runner, task="main"):
    return "\n".join(event.display_message for event in runner.state.tasks[task].events)


def break_disk(patch):
    """Make the test writes of a node fail, as on a file system that has become read-only."""

    def reject(**_):
        raise OSError(errno.EROFS, "Read-only file system")

    patch.setattr(tempfile, "TemporaryFile", reject)


def periodic_work(node, patch, changed=lambda: None):
    """What a node repeats while it watches its host, by the timer's name. Only the test runs that work."""
    found = {}
    for module in (runtime, host_watch):
        patch.setattr(module, "repeat", lambda shared, name, period, work, **_: found.update({name: work}))
    node.client.fingerprint()
    node.client.watch_host(changed)
    return found
