"""Which of a task's files show its progress."""

import os
from types import SimpleNamespace

import pytest

from orch.model.jobs.job import Task
from orch.node.allocs.run_files import checkpoint_time, files_mark
from tests.support.cases import cases
from tests.support.sysfs_files import write


@pytest.fixture
def context(tmp_path):
    names = ("task/model/step/shard", "task/model/index", "task/out", "task/best", "task/scratch", "host/file")
    write(tmp_path, dict.fromkeys(names, "x"))
    for seconds, name in enumerate(names, 1):
        os.utime(tmp_path / name, ns=(0, seconds * 10**9))
    (tmp_path / "task/model/link").symlink_to(tmp_path / "host")
    (tmp_path / "task/outside").symlink_to(tmp_path / "host")
    options = {"Checkpoint": "model", "Outputs": ["missing", "out", "outside"], "Publish": ["weights:best"]}
    return SimpleNamespace(directory=tmp_path / "task", task=Task.model_validate({"Orch": options}))


@cases(
    "name, changes",
    nested_checkpoint=("model/step/shard", True),
    output=("out", True),
    published_path=("best", True),
    scratch_file=("scratch", False),
    file_behind_a_link=("../host/file", False),
)
def test_a_write_of_the_same_size_to_a(context, name, changes):
    before = files_mark(context)
    write(context.directory, {name: "y"})
    assert (files_mark(context) != before) == changes


@cases("written, expected", newest_file=(10**9, 2 * 10**9), nested_file=(3 * 10**9, 3 * 10**9), huge=(2**63 - 1, 2**62))
def test_a_checkpoint_has_the_time_of_its(context, written, expected):
    os.utime(context.directory / "model/step/shard", ns=(0, written))
    assert checkpoint_time(context) == expected


@cases("fields", no_options={}, no_checkpoint={"Orch": {"Outputs": ["out"]}}, no_file={"Orch": {"Checkpoint": "new"}})
def test_a_task_without_a_checkpoint_has_no_time(context, fields):
    context.task = Task.model_validate(fields)
    assert checkpoint_time(context) == 0
