"""Three hosts of a real earlier release follow docs/upgrades.md to this checkout, and go back."""

import io
from contextlib import contextmanager, suppress

import psutil
import pytest

from orch.common.installation import own_release
from orch.core.state.snapshots.backup import unpack_snapshot
from orch.core.state.snapshots.pieces import read_pieces
from orch.model.errors import OrchError
from orch.model.levels import FIRST_LEVEL, FORMAT_VERSION
from tests.support import upgrades
from tests.support.fresh_hosts import fresh_hosts
from tests.support.manual.examples import example
from tests.support.many_chunks import queue_with_upload, shards, uploaded_files
from tests.support.releases import build_previous_wheel
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

SHARDS = shards(range(300))
MODULE = """
import orch

@orch.function(cpu=20, memory="200MiB")
def square(number):
    return number * number
"""
PROGRAM = """
import pathlib, sys
import orch, squares

place = [orch.Constraint("${node.unique.name}", "=", sys.argv[1])]
settings = {"cpu": 20, "memory": "200MiB", "constraint": place, "outputs": ["out"]}
pathlib.Path("notes").write_text("uploaded")
script = orch.run_command("sh", "-c", "echo edited > notes; mkdir -p out; seq 200000 > out/model", **settings)
item = "mkdir -p out; seq 200000 > out/$ORCH_ARRAY_INDEX"
array = orch.run_command("sh", "-c", item, array=range(2), max_parallel=1, **settings)
assert squares.square.options(constraint=place).map(range(3), max_parallel=1).results(120) == [0, 1, 4]
array.results(120)
script.wait("complete", timeout=120)
print(script.id, array.id)
"""
SERVE = "orch serve -name files -cpus 0.02 -memory 100MiB -- sh -c 'exec python -m http.server -b 127.0.0.1 $PORT'"
CURL = "curl -fsS --max-time 60 --retry 30 --retry-delay 1 --retry-connrefused --retry-max-time 30"
LONG_MAP = """
import os, pathlib, sys, time, urllib.request
import orch

def is_open(gate):
    try:
        return bool(urllib.request.urlopen(gate, timeout=5).read())
    except OSError:
        return False

@orch.function(cpu=20, memory="200MiB")
def cube(number, gate):
    # The first call lasts until the gate opens. The others take three seconds each until then.
    while not is_open(gate):
        time.sleep(3)
        if number:
            break
    return number**3

if sys.argv[1] == "start":
    gate = os.environ["ORCH_ADDR"] + "/v1/var/gate"
    job = cube.map(range(400), [gate] * 400, max_parallel=2).wait("running")
    pathlib.Path("../map-id").write_text(job.id)
else:
    job = orch.job(pathlib.Path("../map-id").read_text())
    assert job.status() == "running"
    orch.connect().client.put("/v1/var/gate", {"Items": {"open": "yes"}})
    assert job.results(300) == [number**3 for number in range(400)]
"""


def run_program(hosts, client, node):
    """The SDK of one host runs a command, an array and a map on a node. Returns the jobs with outputs."""
    hosts.run(client, "mkdir -p project")
    hosts.write(client, "project/squares.py", MODULE)
    hosts.write(client, "project/program.py", PROGRAM)
    jobs = hosts.run(client, f"cd project && python program.py {node}").split()[-2:]
    check_outputs(hosts, client, jobs)
    return jobs


def check_outputs(hosts, client, jobs):
    downloads = "; ".join(f"orch job outputs {job}" for job in jobs)
    hosts.run(client, f"set -e; cd $(mktemp -d); {downloads}; for f in model 0 1; do seq 200000 | cmp - out/$f; done")


def make_leader(hosts, load, name):
    def server():
        servers = load.client.get("/v1/operator/raft/configuration").data["Servers"]
        return next(one for one in servers if one["Address"].startswith(f"{hosts.net.address(name)}:"))

    if not server()["Leader"]:
        load.client.put("/v1/operator/raft/transfer-leadership", id=server()["ID"])
    wait_until(lambda: server()["Leader"], f"{name} to lead")


def segments(load):
    with suppress(OrchError):
        snapshot = unpack_snapshot(io.BytesIO(b"".join(load.client.read("/v1/operator/snapshot"))))
        return read_pieces(snapshot.parts)[1].get("data_segments")
    return None


def interrupt_migration(hosts, leader):
    """Kill the leader as soon as it begins to write an index object."""
    (chunks,) = (hosts.root / leader / "lib").glob("**/server-*/chunks")
    pids = set(hosts.net.pids(leader))
    (server,) = (one for one in psutil.process_iter(["name"]) if one.pid in pids and "OrchServer" in one.info["name"])
    wait_until((chunks / "0-index").exists, "the first index object", timeout=120, interval=0.002)
    server.kill()


@contextmanager
def released_cluster(commit=None, *, keeps_agents=True):
    """Three hosts with a service, which the block must leave undisturbed. The default is the previous release."""
    with fresh_hosts(*"abc") as hosts:
        build_previous_wheel(hosts.root / "old", commit)
        (hosts.root / "new").symlink_to("dist")
        try:
            upgrades.install_old(hosts)
            upgrades.start_agents(hosts)
            load = upgrades.Workload(hosts)
            upgrades.start_service(hosts, load)
            before = upgrades.lasting_processes(hosts)
            yield hosts, load
            upgrades.check_undisturbed(load)
            lasting = {process for process in before if keeps_agents or process[1] == "sleep"}
            after = upgrades.lasting_processes(hosts)
            assert lasting <= after and len(after) == len(before)
        finally:
            upgrades.print_logs(hosts)


def check_endpoint(hosts):
    for name in "abc":
        request = f"{CURL} http://{name}:4656/default/files/greeting"
        assert hosts.run("a", request).splitlines()[-1] == "hello"


def stop_endpoint(load):
    """A replica has a network namespace of its own, and so would outlast its host."""

    def statuses():
        return {alloc["ClientStatus"] for alloc in load.client.get("/v1/job/files/allocations").data}

    load.client.delete("/v1/job/files")
    wait_until(lambda: not statuses() & {"pending", "running"}, "the replica to stop")


def test_the_previous_release_upgrades_host_by_host_and_goes_back():
    with released_cluster() as (hosts, load):
        (old,) = set(upgrades.versions(load))
        new = own_release().version
        hosts.run("a", f"mkdir site && cd site && echo hello > greeting && {SERVE}")
        check_endpoint(hosts)
        hosts.run("a", "mkdir project")
        hosts.write("a", "project/long_map.py", LONG_MAP)
        hosts.run("a", "cd project && python long_map.py start")
        with load.running(maps=False):
            upgrades.follow_page(hosts, "install new/", "a")
            assert set(upgrades.versions(load)) == {old, new}
            check_endpoint(hosts)
            make_leader(hosts, load, "b")
            runs = [run_program(hosts, client="b", node="a")]
            make_leader(hosts, load, "a")  # the old servers must read what the new leader writes
            runs.append(run_program(hosts, client="a", node="b"))

            upgrades.follow_page(hosts, "install new/", "bc")
            assert set(upgrades.versions(load)) == {new}
            check_endpoint(hosts)
            runs.append(run_program(hosts, client="c", node="c"))

            upgrades.follow_page(hosts, "install old/", "abc")
            assert set(upgrades.versions(load)) == {old}
            check_endpoint(hosts)
            for jobs in runs:
                check_outputs(hosts, "c", jobs)

            upgrades.follow_page(hosts, "install new/", "a")
            assert "stays at" in hosts.run("a", example("upgrades.md", "upgrade finalize"), code=1)
            upgrades.follow_page(hosts, "install new/", "bc")
            assert f"level {FORMAT_VERSION}" in hosts.run("a", example("upgrades.md", "upgrade finalize"))
            check_endpoint(hosts)
            run_program(hosts, client="b", node="c")
            for jobs in runs:
                check_outputs(hosts, "c", jobs)
            hosts.run("a", "cd project && python long_map.py finish")
        stop_endpoint(load)


def test_release_0_4_upgrades_with_all_hosts_together_and_its_run_data_migrates():
    with released_cluster("a73491ef", keeps_agents=False) as (hosts, load), load.running(maps=False):
        upgrade(hosts, load)


def upgrade(hosts, load):
    (old,) = set(upgrades.versions(load))
    new = own_release().version
    assert old != new
    queue_with_upload(load.client, "sharded", SHARDS)
    runs = [run_program(hosts, client="b", node="a")]

    upgrades.upgrade_in_place(hosts, load, new)
    assert load.client.get("/v1/operator/upgrade/status").data["Level"] == FIRST_LEVEL
    runs.append(run_program(hosts, client="a", node="b"))
    make_leader(hosts, load, "b")
    assert not segments(load)
    assert f"level {FORMAT_VERSION}" in hosts.run("a", example("upgrades.md", "upgrade finalize"))
    interrupt_migration(hosts, "b")
    wait_until(lambda: segments(load), "the migration of the chunks' rows", timeout=180, interval=1)
    assert uploaded_files(load.client, "sharded") == SHARDS
    run_program(hosts, client="c", node="c")
    for jobs in runs:
        check_outputs(hosts, "c", jobs)
