"""Today's server on the data directory of a fixture, and new nodes for the fixture's unfinished runs."""

import asyncio
import json
import platform
import subprocess
import sys
import threading
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

import orch
from orch.actors.wiring.duties import OPTIONAL, serve_endpoints, start_duties
from orch.drivers.processes.python_interpreters import find_interpreters
from orch.model.levels import FORMAT_VERSION
from orch.model.options.drivers import PYTHON_INTERPRETERS
from orch.server.api.http.server import serve
from tests.support.cluster import LocalCluster, _listens, until
from tests.support.pinned_data import PINNED, read_expected, unpack
from tests.support.ports import free_port
from tests.support.projects import cli
from tests.support.serving import ingresses

TIMEOUT = 90
FOREVER = "876000h"
OWN_PYTHON = "{}.{}".format(*platform.python_version_tuple())
WITH_RUN_DATA = [path for path in PINNED if "run_data" in read_expected(path)]


def with_run(kind):
    """Runs a test for each fixture that has this kind of run."""
    paths = [path for path in WITH_RUN_DATA if kind in read_expected(path)["run_data"]["jobs"]]
    return pytest.mark.parametrize("pinned", paths, ids=lambda path: path.name)


def python_of(fixtures):
    """The minor version that has pickled the fixture's functions, such as `3.11`."""
    return "{}.{}".format(*read_expected(fixtures)["run_data"]["python"])


def require_python(fixtures):
    """A function runs in the Python that has pickled it, so a node must have that version."""
    versions = [platform.python_version(), *find_interpreters(PYTHON_INTERPRETERS.of({}))]
    if not any(version.startswith(f"{python_of(fixtures)}.") for version in versions):
        pytest.skip("this host lacks the Python that has pickled the fixture's functions")


def json_of(*arguments):
    """What a command prints that needs no cluster."""
    command = [Path(sys.executable).with_name("orch"), *map(str, arguments)]
    return json.loads(subprocess.run(command, capture_output=True, check=True).stdout)


def replayed_tables(fixtures, directory):
    """The rows after a replay of the fixture's log. No server runs, so no row has expired."""
    return json_of("operator", "raft", "state", "-last-index=0", unpack(fixtures / "server.tar.zst", directory))


async def start_server(cluster, options):
    port = free_port()
    closed_port = free_port()
    cluster.address = f"http://127.0.0.1:{port}"
    server = cluster.start_server(1, options={"acl_enabled": "1", "job_gc_threshold": FOREVER, **options})
    server.regions.links.route = lambda address: f"127.0.0.1:{closed_port}"  # the fixture's other region
    server.spawn("server", partial(serve, server, "127.0.0.1", port))
    start_duties(
        server, [duty for duty in OPTIONAL if duty is not serve_endpoints]
    )  # an ingress would outlive the test
    await until(lambda: _listens(port) and server.replica.is_leader)


async def start_node(cluster, name, settings):
    if not cluster.schedulers:
        cluster.start_scheduler("scheduler-1")
    options = {"driver.denylist": "docker,podman,java,qemu,exec,raw_exec", "cloud.metadata_url": "off"}
    options["python.downloads"] = "0"
    cluster.start_node(name, meta={"stage": "after"}, network_interface="lo", options=options, **settings)


@contextmanager
def opened(fixtures, directory, options):
    """Today's server on a fixture's directory, on a thread."""
    expected = read_expected(fixtures)
    unpack(fixtures / "server.tar.zst", directory / "server-1")
    local = LocalCluster(directory)
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()

    def run(work):
        asyncio.run_coroutine_threadsafe(work, loop).result(TIMEOUT)

    try:
        run(start_server(local, options))
        cluster = orch.Cluster(orch.Client(local.address, expected["token"]))
        yield SimpleNamespace(
            address=local.address,
            cluster=cluster,
            job=lambda kind: cluster.job(expected["run_data"]["jobs"][kind]),
            add_node=lambda name="n2", **settings: run(start_node(local, name, settings)),
            ingresses=lambda: ingresses(SimpleNamespace(parts=local, loop=loop)),
            directory=directory,
        )
    finally:
        run(local.close())
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def finalize(client):
    (old_node,) = client.get("/v1/nodes").data
    client.put(f"/v1/node/{old_node['ID']}/purge")
    client.put("/v1/operator/upgrade/finalize")
    assert client.get("/v1/operator/upgrade/status").data["Level"] == FORMAT_VERSION


def stdout_of(upgraded, directory, *words):
    done = cli(upgraded, directory, *words, timeout=TIMEOUT)
    assert done.returncode == 0, done.stderr
    return done.stdout
