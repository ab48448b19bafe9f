"""The pickles of each release load today, and no other former name does."""

import importlib
import os
import pickle
import subprocess
import sys

import pytest

import orch
from orch.formats.module_names import STORED, UPGRADE
from orch.task.calls import pickling, standin
from tests.support.releases import extract_commit

RELEASES = ["79be533", "7f2d968e", "c6ad403f", "a73491ef", "0ca10a32", "f59b382b"]
WRITER = """
import pickle, sys, orch
names = {name: getattr(orch, name) for name in orch.__all__ if name != "data"}
sys.stdout.buffer.write(pickle.dumps((names, orch.Client("http://127.0.0.1:1"))))
"""


@pytest.mark.parametrize(("former", "today"), (STORED | UPGRADE).items())
def test_a_listed_name_is_todays_module(former, today, monkeypatch):
    monkeypatch.setattr("orch.formats.module_names._MOVED_RESULTS", {})  # renaming them would outlast the test
    assert importlib.import_module(former) is importlib.import_module(today)
    assert sys.modules[former].__spec__.name == today


@pytest.mark.parametrize("name", ["orch.compat", "orch.sdk.logs", "orch.agent.supervisor", "orch.sdk.launch.task.plan"])
def test_a_name_that_is_not_listed_fails_to_import(name):
    with pytest.raises(ModuleNotFoundError, match=name):
        importlib.import_module(name)


@pytest.mark.parametrize("package", ["orch_task", "orch.sdk.task", "orch.runs.task", "orch.sdk.launch.task"])
def test_a_result_may_name_the_flat_task_package(package):
    assert pickling.loads(f"c{package}.pickling\nundecorated\n.".encode()) is pickling.undecorated
    assert pickling.loads(f"c{package}.standin\nLocalFunction\n.".encode()) is standin.LocalFunction


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASES)
def test_the_public_objects_that_a_release_pickled_load(commit, tmp_path):
    extract_commit(commit, tmp_path, "orch")
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    names, client = pickle.loads(subprocess.check_output([sys.executable, "-c", WRITER], cwd=tmp_path, env=environment))
    assert len(names) > 10
    assert names == {name: getattr(orch, name) for name in names}
    assert type(client) is orch.Client
