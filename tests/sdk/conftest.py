"""A cluster of three servers with ACLs, on a thread, for tests that use the blocking SDK."""

import pytest

import orch
from tests.support.projects import write
from tests.support.sdk_cluster import Running


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    made = Running(tmp_path_factory.mktemp("sdk"))
    yield made
    made.close()


@pytest.fixture
def cache(tmp_path_factory, monkeypatch):
    """The directory of the upload indexes, apart from the user's."""
    path = tmp_path_factory.mktemp("cache")
    monkeypatch.setenv("XDG_CACHE_HOME", str(path))
    return path / "orch/uploads"


@pytest.fixture
def start(running, tmp_path):
    """Submits a script with this code."""

    def start(code, **settings):
        write(tmp_path, {"main.py": code})
        defaults = {"cluster": running.cluster, "working_dir": tmp_path, "cpu": 100, "memory": 200}
        return orch.run_script(tmp_path / "main.py", **{**defaults, **settings})

    return start
