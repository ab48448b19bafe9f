"""Three hosts of a real earlier release follow docs/upgrades.md to this checkout, and go back."""

import io
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.client import HTTPException

import psutil
import pytest

from orch.core.state.snapshots.backup import unpack_snapshot
from orch.core.state.snapshots.pieces import read_pieces
from orch.model.errors import OrchError
from orch.model.levels import FORMAT_VERSION
from tests.support import upgrades
from tests.support.fresh_hosts import fresh_hosts
from tests.support.manual.examples import example
from tests.support.many_chunks import queue_with_upload, shards, uploaded_files
from tests.support.releases import build_previous_wheel
from tests.support.serving import request
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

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
KEPT_CALLS = """
import sys
import orch, squares

place = [orch.Constraint("${node.unique.name}", "=", sys.argv[1])]
kept = squares.square.options(constraint=place, keep_warm="2s")
assert [call.result(120) for call in map(kept.submit, (2, 3))] == [4, 9]
"""
SERVE = "orch serve -name files -cpus 0.02 -memory 100MiB -- sh -c 'exec python -m http.server -b 127.0.0.1 $PORT'"
GREETING = "hello"
CLI_RUN = """
echo 'import sys; open("sum", "w").write(str(sum(map(int, sys.argv[1:]))))' > mixed.py
orch run -cpus 0.02 -memory 200MiB -output sum mixed.py 3 4
test "$(cat sum)" = 7
"""
QUEUED = """
import pathlib, sys
import orch, squares

ids = pathlib.Path("../queued-ids")
if sys.argv[1] == "start":
    place = [orch.Constraint("${meta.stage}", "=", "finalized")]
    pathlib.Path("greet.py").write_text("import sys; print('hello', sys.argv[1])")
    script = orch.run_script("greet.py", "queue", cpu=20, memory="200MiB", constraint=place)
    call = squares.square.options(constraint=place).submit(12)
    ids.write_text(f"{script.id} {call.id}")
else:
    script, call = map(orch.job, ids.read_text().split())
    assert script.allocations() == call.allocations() == []
    orch.connect().client.request("POST", "/v1/client/metadata", {"Meta": {"stage": "finalized"}}, {})
    assert list(script.wait("complete", timeout=120).logs()) == ["hello queue"]
    assert call.result(120) == 144
"""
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


def call_kept_worker(hosts, client, node):
    """Needs the project of `run_program`."""
    hosts.write(client, "project/kept.py", KEPT_CALLS)
    hosts.run(client, f"cd project && python kept.py {node}")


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


def interrupt_migration(hosts):
    """Kill the leader as soon as it begins to write an index object."""
    indexes = {name: next((hosts.root / name / "lib").glob("**/server-*/chunks")) / "0-index" for name in "abc"}

    def writer():
        return next((name for name, index in indexes.items() if index.exists()), None)

    leader = wait_until(writer, "the first index object", timeout=420, interval=0.002)
    pids = set(hosts.net.pids(leader))
    processes = [process for process in psutil.process_iter(["name"]) if process.pid in pids]
    (server,) = (process for process in processes if "OrchServer" in process.info["name"])
    server.kill()


@contextmanager
def released_cluster(commit=None):
    """Three hosts with a service. The default is the previous release."""
    with fresh_hosts(*"abc") as hosts:
        build_previous_wheel(hosts.root / "old", commit)
        (hosts.root / "new").symlink_to("dist")
        try:
            upgrades.install_old(hosts)
            upgrades.start_agents(hosts)
            load = upgrades.Workload(hosts)
            upgrades.start_service(hosts, load)
            yield hosts, load
        finally:
            upgrades.print_logs(hosts)


@contextmanager
def undisturbed(hosts, load, *, keeps_agents=True):
    """Writes variables during the block, which must lose no write and restart no task."""
    before = upgrades.lasting_processes(hosts)
    with load.running(maps=False):
        yield
    upgrades.check_undisturbed(load)
    lasting = {process for process in before if keeps_agents or process[1] == "sleep"}
    after = upgrades.lasting_processes(hosts)
    assert lasting <= after and len(after) == len(before)


def wheel_version(hosts, directory):
    (wheel,) = (hosts.root / directory).glob("*.whl")
    return wheel.name.split("-")[1]


def greeting(hosts, name):
    """What the ingress on a host responds, or the error."""
    try:
        with request(f"http://{hosts.net.address(name)}:4656/default/files/greeting") as response:
            return response.read().decode()
    except (OSError, HTTPException) as error:
        return repr(error)


def check_endpoint(hosts):
    for name in "abc":
        wait_until(lambda name=name: greeting(hosts, name) == GREETING, f"the ingress on {name}", timeout=60)


@contextmanager
def answering(hosts):
    """Calls all ingresses twice a second during the block, in which no request may fail."""
    is_over, responses = threading.Event(), []

    def call():
        while not is_over.wait(0.5):
            responses.extend(greeting(hosts, name) for name in "abc")

    with ThreadPoolExecutor(1) as thread:
        calls = thread.submit(call)
        try:
            yield
        finally:
            is_over.set()
    calls.result()
    assert set(responses) == {GREETING}


def replicas(load):
    """The endpoint's unfinished allocations, by ID."""
    allocs = load.client.get("/v1/job/files/allocations").data
    return {alloc["ID"]: alloc for alloc in allocs if alloc["ClientStatus"] in ("pending", "running")}


@contextmanager
def served_files(hosts, load):
    """A replica has a network namespace of its own, and so would outlast its host without the stop."""
    hosts.run("a", f"mkdir site && cd site && printf {GREETING} > greeting && {SERVE}")
    try:
        check_endpoint(hosts)
        yield
    finally:
        load.client.delete("/v1/job/files")
        wait_until(lambda: not replicas(load), "the replica to stop", timeout=120)


def restart_replica(hosts, load):
    """In its allocation, and then as a new allocation. Both run the release that the old CLI has uploaded."""
    (first,) = replicas(load)

    def has_restarted():
        state = replicas(load)[first]["TaskStates"]["main"]
        return state["Restarts"] and state["State"] == "running"

    hosts.run("a", f"orch alloc restart {first}")
    wait_until(has_restarted, "the replica's restart", timeout=120)
    check_endpoint(hosts)
    hosts.run("a", f"orch alloc stop -detach {first}")
    wait_until(lambda: replicas(load) and first not in replicas(load), "another replica", timeout=120)
    check_endpoint(hosts)


def run_on_old_node(hosts, load):
    """Only host a is upgraded. Its CLI runs a script while its own node takes no work."""
    hosts.run("a", "orch node eligibility -disable -self")
    hosts.run("a", "set -e; cd $(mktemp -d)\n" + CLI_RUN)
    hosts.run("a", "orch node eligibility -enable -self")
    (job,) = load.client.get("/v1/jobs", prefix="mixed").data
    (alloc,) = load.client.get(f"/v1/job/{job['ID']}/allocations").data
    assert alloc["NodeName"] in ("b", "c")


def test_the_previous_release_upgrades_host_by_host_and_goes_back():
    with released_cluster() as (hosts, load), served_files(hosts, load):
        hosts.run("a", "mkdir project")
        for name, text in {"squares.py": MODULE, "long_map.py": LONG_MAP, "queued.py": QUEUED}.items():
            hosts.write("a", f"project/{name}", text)
        hosts.run("a", "cd project && python long_map.py start && python queued.py start")
        first_replicas = replicas(load).keys()
        with undisturbed(hosts, load), answering(hosts):
            runs = upgrade_and_go_back(hosts, load)
            upgrade_and_finalize(hosts, load)
            run_program(hosts, client="b", node="c")
            for jobs in runs:
                check_outputs(hosts, "c", jobs)
            hosts.run("a", "cd project && python queued.py finish && python long_map.py finish")
        assert replicas(load).keys() == first_replicas
        restart_replica(hosts, load)
        assert "orch up -acl" in hosts.run("a", "orch up", code=1)
        assert "must listen on loopback" in hosts.run("a", "orch up -acl=false", code=1)
        assert "ACLs: on" in hosts.run("a", "orch up -acl")
        assert "files" in hosts.run("b", "orch job status")


def upgrade_and_go_back(hosts, load):
    """Returns the jobs with outputs that have run meanwhile."""
    old, new = wheel_version(hosts, "old"), wheel_version(hosts, "new")
    assert set(upgrades.versions(load)) == {old} != {new}
    upgrades.follow_page(hosts, "install new/", "a")
    assert set(upgrades.versions(load)) == {old, new}
    check_endpoint(hosts)
    make_leader(hosts, load, "b")
    runs = [run_program(hosts, client="b", node="a")]
    call_kept_worker(hosts, client="b", node="a")
    make_leader(hosts, load, "a")  # the old servers must read what the new leader writes
    runs.append(run_program(hosts, client="a", node="b"))
    call_kept_worker(hosts, client="a", node="b")
    run_on_old_node(hosts, load)

    upgrades.follow_page(hosts, "install new/", "bc")
    assert set(upgrades.versions(load)) == {new}
    check_endpoint(hosts)
    runs.append(run_program(hosts, client="c", node="c"))

    upgrades.follow_page(hosts, "install old/", "abc")
    assert set(upgrades.versions(load)) == {old}
    check_endpoint(hosts)
    for jobs in runs:
        check_outputs(hosts, "c", jobs)
    return runs


def upgrade_and_finalize(hosts, load):
    upgrades.follow_page(hosts, "install new/", "a")
    assert "stays at" in hosts.run("a", example("upgrades.md", "upgrade finalize"), code=1)
    upgrades.follow_page(hosts, "install new/", "bc")
    assert load.client.get("/v1/operator/upgrade/status").data["Level"] == FORMAT_VERSION - 1
    assert f"level {FORMAT_VERSION}" in hosts.run("a", example("upgrades.md", "upgrade finalize"))
    check_endpoint(hosts)


@pytest.mark.extended
def test_release_0_4_upgrades_with_all_hosts_together_and_its_run_data_migrates():
    with released_cluster("a73491ef") as (hosts, load), undisturbed(hosts, load, keeps_agents=False):
        upgrade(hosts, load)


def upgrade(hosts, load):
    new = wheel_version(hosts, "new")
    assert new not in upgrades.versions(load)
    queue_with_upload(load.client, "sharded", SHARDS)
    runs = [run_program(hosts, client="b", node="a")]
    assert not segments(load)

    with ThreadPoolExecutor(1) as thread:
        interruption = thread.submit(interrupt_migration, hosts)
        upgrades.upgrade_in_place(hosts, load, new)
    interruption.result()
    wait_until(lambda: segments(load), "the migration of the chunks' rows", timeout=180, interval=1)
    assert load.client.get("/v1/operator/upgrade/status").data["Level"] == FORMAT_VERSION - 1
    assert uploaded_files(load.client, "sharded") == SHARDS
    runs.append(run_program(hosts, client="a", node="b"))
    assert f"level {FORMAT_VERSION}" in hosts.run("a", example("upgrades.md", "upgrade finalize"))
    run_program(hosts, client="c", node="c")
    for jobs in runs:
        check_outputs(hosts, "c", jobs)
