"""Which files of an allocation survive a low disk."""

from types import SimpleNamespace

from orch.core.lifecycle.events import STORE_FAILURE, STORE_RECOVERED
from orch.model.allocs.alloc import TaskEvent, TaskState
from orch.node.fs.alloc_dir import AllocDir
from orch.node.watchers.disk.scratch import clear_scratch, has_unstored_files
from tests.support.cases import cases
from tests.support.state_commands import make_job

DECLARED = {"Checkpoint": "local/c", "Outputs": ["local/deep/out"]}
FILES = ["alloc/data/a", "alloc/logs/a", "alloc/tmp/a", "main/local/c/a", "main/local/deep/a", "main/local/deep/out"]


def runner(root, options, disk=None, *, has_run=True, events=()):
    task = {"Name": "main", "Driver": "exec", "Orch": options}
    (group,) = make_job(TaskGroups=[{"Name": "api", "Tasks": [task], "EphemeralDisk": disk}]).task_groups
    return SimpleNamespace(
        context=SimpleNamespace(group=group),
        folders=AllocDir(root),
        tasks={"main": None},
        task_contexts={"main": SimpleNamespace(has_run=has_run, task=group.tasks[0])},
        state=SimpleNamespace(
            tasks={"main": TaskState(events=tuple(TaskEvent(type=kind, display_message="m") for kind in events))}
        ),
    )


@cases(
    "options, disk, staying",
    logs=(None, None, ["alloc/logs/a"]),
    checkpoint_and_outputs=(DECLARED, None, ["alloc/logs/a", "main/local/c/a", "main/local/deep/out"]),
    sticky_disk=(None, {"Sticky": True}, [name for name in FILES if "tmp" not in name]),
    migrating_disk=(None, {"Migrate": True}, [name for name in FILES if "tmp" not in name]),
)
def test_clearing_keeps(tmp_path, options, disk, staying):
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    clear_scratch(runner(tmp_path, options, disk))
    assert [name for name in FILES if (tmp_path / name).exists()] == staying


@cases(
    "options, has_run, events, is_unstored",
    failed_store=(DECLARED, True, [STORE_FAILURE], True),
    recovered_store=(DECLARED, True, [STORE_FAILURE, STORE_RECOVERED], False),
    failed_fetch_before_the_start=(DECLARED, False, [STORE_FAILURE], False),
    task_without_run_data=(None, True, [STORE_FAILURE], False),
)
def test_node_has_the_only_copy_after_a(tmp_path, options, has_run, events, is_unstored):
    assert has_unstored_files(runner(tmp_path, options, has_run=has_run, events=events)) == is_unstored
