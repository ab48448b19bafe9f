import os
import sys
from unittest import mock

import pytest

from orch.task.packages import environment_cache
from tests.task.bench import Bench
from tests.task.this_process import TaskApi, descriptors, end_tasks, listening


@pytest.fixture
def task_root(tmp_path):
    if sys.platform != "linux":
        pytest.skip("needs Linux")
    return tmp_path


@pytest.fixture
def bench(task_root):
    made = Bench(task_root)
    yield made
    made.close()


@pytest.fixture
def local(task_root, monkeypatch):
    """The `local` of a task in this process. Only the task's variables are set, and a test may change them."""
    local = task_root / "task/local"
    secrets = task_root / "task/secrets"
    for directory in (local / "code", local / ".orch", secrets):
        directory.mkdir(parents=True)
    monkeypatch.chdir(local / "code")
    monkeypatch.setattr(environment_cache, "sync_file_system", lambda _: None)  # it waits for all writers of the disk
    names = {"TASK_DIR": local, "SECRETS_DIR": secrets, "JOB_ID": "job", "NAMESPACE": "team", "TOKEN": "token"}
    variables = {f"NOMAD_{name}": str(value) for name, value in names.items()}
    before = descriptors()
    with mock.patch.dict(os.environ, {**variables, "PATH": os.defpath, "HOME": str(local / "home")}, clear=True):
        yield local
    end_tasks(task_root)
    for descriptor, target in descriptors().items() - before.items():
        if target == "anon_inode:inotify":  # a user may have only 128
            os.close(descriptor)


@pytest.fixture
def api(local):
    made = TaskApi()
    with listening("api.sock", made.serve):
        yield made
