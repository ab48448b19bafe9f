"""Clusters on a thread, for tests that use the blocking SDK."""

import pytest

import orch
from orch.model.volumes.volume import ClientHostVolume
from tests.sdk.spaces import Space, small_world
from tests.support.projects import write
from tests.support.sdk_cluster import Running


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    made = Running(tmp_path_factory.mktemp("sdk"))
    yield made
    made.close()


@pytest.fixture(scope="module")
def volume(tmp_path_factory):
    path = tmp_path_factory.mktemp("volume")
    path.chmod(0o777)
    return path


@pytest.fixture(scope="module")
def two_nodes(tmp_path_factory, volume):
    """A cluster whose nodes share the host volume `data`."""
    volumes = (ClientHostVolume(name="data", path=str(volume)),)
    made = Running(tmp_path_factory.mktemp("runs"), nodes=2, host_volumes=volumes)
    yield made
    made.close()


@pytest.fixture
def cache(tmp_path_factory, monkeypatch):
    """Keeps the upload indexes apart from the user's."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


@pytest.fixture
def start(running, tmp_path):
    """Submits a script with this code."""

    def start(code, **settings):
        write(tmp_path, {"main.py": code})
        defaults = {"cluster": running.cluster, "working_dir": tmp_path, "cpu": 100, "memory": 200}
        return orch.run_script(tmp_path / "main.py", **{**defaults, **settings})

    return start


@pytest.fixture(scope="module")
def nodeless_world(tmp_path_factory):
    with small_world(tmp_path_factory.mktemp("nodeless"), nodes=0) as world:
        yield world


@pytest.fixture
def space(nodeless_world, cache):
    """A new namespace in which no job starts."""
    return Space(nodeless_world)


@pytest.fixture(scope="module")
def one_node_world(tmp_path_factory, volume):
    options = {"cpu_total_compute": "20000", "network_interface": "lo", "gc_disk_usage_threshold": "100"}
    volumes = (ClientHostVolume(name="data", path=str(volume)),)
    with small_world(tmp_path_factory.mktemp("node"), options=options, host_volumes=volumes) as world:
        yield world


@pytest.fixture
def node_space(one_node_world, cache):
    """A new namespace on a cluster with a node, which has the host volume `data`."""
    return Space(one_node_world)
