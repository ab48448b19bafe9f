"""Endpoints of job files on three servers and two nodes, with real ingresses and relays."""

import asyncio
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from urllib.parse import urlsplit

import psutil
import pytest

import orch
from orch.actors.wiring.duties import serve_endpoints, start_duties
from orch.model.values import SECOND
from tests.support.docker import IMAGE
from tests.support.marks import needs_root
from tests.support.podman import podman_service
from tests.support.ports import free_port
from tests.support.serving import endpoint_job, facts, ingresses, request, status_of
from tests.support.threaded_cluster import threaded_cluster
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
NODE = {"cpu_total_compute": "20000", "network_interface": "lo"}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    directory = tmp_path_factory.mktemp("serving")
    with threaded_cluster(directory, servers=3, nodes=2, options=NODE) as made, ingresses(made):
        yield made


@pytest.fixture
def cluster(world):
    made = orch.Cluster(orch.Client(world.address))
    yield made
    for job in made.jobs():
        job.stop(purge=True)


def start(cluster, name, **fields):
    cluster.submit(endpoint_job(name, **fields)).wait("healthy", 90)
    return orch.endpoint(name, cluster=cluster)


def running(endpoint):
    return [one for one in endpoint.job.allocations() if one["ClientStatus"] in ("pending", "running")]


def wait_for_sleep(endpoint, state="sleeping"):
    wait_until(lambda: endpoint.status()["State"] == state and not running(endpoint), timeout=90, interval=0.1)


def do(world, work):
    return asyncio.run_coroutine_threadsafe(work, world.loop).result(90)


def listener(port):
    listening = (one for one in psutil.net_connections() if one.status == psutil.CONN_LISTEN)
    return next((one.pid for one in listening if one.laddr.port == port), None)


@contextmanager
def traffic(url):
    """Calls throughout the block, and yields the releases that have answered. No request may fail."""
    seen, is_over = [], threading.Event()

    def call():
        while not is_over.wait(0.02):
            seen.append(facts(url)["env"].get("RELEASE"))

    with ThreadPoolExecutor(1) as pool:
        calling = pool.submit(call)
        try:
            yield seen
        finally:
            is_over.set()
            calling.result()


def test_an_endpoint_sleeps_survives_collection_and_wakes_with_a_release_from_meanwhile(cluster):
    endpoint = start(cluster, "sleepy", MinReplicas=0, env={"RELEASE": "1"})
    wait_for_sleep(endpoint)
    cluster.client.put("/v1/system/gc")
    cluster.submit({**endpoint_job("train"), "Type": "batch", "Orch": None, "Datacenters": ["none"]})
    later = endpoint_job("sleepy", MinReplicas=0)
    with pytest.raises(orch.OrchError, match="cannot be held"):
        cluster.submit({**later, "Orch": {**later["Orch"], "After": ["train"]}})
    version = endpoint.job.describe()["Version"]
    cluster.submit(endpoint_job("sleepy", MinReplicas=0, env={"RELEASE": "1"}))
    evaluations = "/v1/job/sleepy/evaluations"  # an open evaluation makes a job without allocations pending
    wait_until(lambda: all(one["Status"] != "pending" for one in cluster.client.get(evaluations).data))
    assert (endpoint.job.status(), endpoint.job.describe()["Version"]) == ("running", version)
    start(cluster, "sleepy", MinReplicas=0, env={"RELEASE": "2"})
    wait_for_sleep(endpoint)
    with pytest.raises(orch.OrchError, match="rolling back"):
        start(cluster, "sleepy", MinReplicas=0, task={"Config": {"command": "/bin/false"}})
    wait_for_sleep(endpoint)
    assert [facts(url)["env"]["RELEASE"] for url in endpoint.status()["URLs"]] == ["2"] * 3
    wait_until(lambda: sum(point["Requests"] for point in endpoint.status()["Points"]) == 3)


def test_a_wait_reports_a_failed_release_while_its_endpoint_sleeps(cluster):
    broken = cluster.submit(endpoint_job("failing", MinReplicas=0, task={"Config": {"command": "/bin/false"}}))
    wait_for_sleep(orch.endpoint("failing", cluster=cluster), "failed")
    with pytest.raises(orch.OrchError, match="its deployment finished: Failed"):
        broken.wait("healthy", 90)


def test_a_wait_reports_the_revert_of_a_release_with_unchanged_tasks(cluster):
    start(cluster, "checked")
    with pytest.raises(orch.OrchError, match="rolling back"):
        start(cluster, "checked", Check="/exit")


def test_no_request_fails_through_updates_a_bad_release_and_a_drain(cluster, tmp_path):
    endpoint = start(cluster, "steady", env={"RELEASE": "1"})
    with traffic(endpoint.url) as seen, request(f"{endpoint.url}/stream?{tmp_path}/end") as stream:
        with pytest.raises(orch.OrchError, match="rolling back"):
            start(cluster, "steady", StartTimeout=2 * SECOND, env={"RELEASE": "bad", "LOADED": "/never"})
        start(cluster, "steady", env={"RELEASE": "2"})
        wait_until(lambda: "2" in seen)
        wait_until(lambda: len(running(endpoint)) == 2, "the bad release's replicas to end", interval=0.1)
        (tmp_path / "end").touch()
        assert stream.read() == b"first\nlast\n"
        wait_until(lambda: len(running(endpoint)) == 1)
        node = running(endpoint)[0]["NodeID"]
        cluster.client.put(f"/v1/node/{node}/drain", {"DrainSpec": {"Deadline": 600 * SECOND}})
        wait_until(lambda: all(one["NodeID"] != node for one in running(endpoint)), interval=0.1)
        cluster.client.put(f"/v1/node/{node}/drain", {"DrainSpec": None, "MarkEligible": True})
    assert list(dict.fromkeys(seen)) == ["1", "2"]


def test_the_count_follows_open_streams_and_a_scale_down_cuts_none(cluster, tmp_path):
    endpoint = start(cluster, "elastic", MaxReplicas=2, Concurrency=2)
    streams = [request(f"{endpoint.url}/stream?{tmp_path}/end") for _ in range(3)]
    wait_until(lambda: endpoint.status()["Healthy"] == 2, interval=0.1)
    on_second = request(f"{endpoint.url}/stream?{tmp_path}/end")
    for stream in streams[1:]:
        stream.close()
    wait_until(lambda: endpoint.status()["Count"] == 1, interval=0.1)
    wait_until(lambda: {one["DesiredStatus"] for one in running(endpoint)} == {"run", "stop"})
    (tmp_path / "end").touch()
    assert streams[0].read() == on_second.read() == b"first\nlast\n"
    wait_until(lambda: len(running(endpoint)) == 1)


def test_a_failed_scale_up_leaves_the_service_alone_and_heals(cluster, tmp_path):
    program = endpoint_job("")["TaskGroups"][0]["Tasks"][0]["Config"]
    arguments = ["-c", f'test ! -e {tmp_path}/broken && exec "$@"', "-", program["command"], *program["args"]]
    task = {"Config": {"command": "/bin/sh", "args": arguments}}
    endpoint = start(cluster, "fragile", MaxReplicas=2, IdleTimeout=600 * SECOND, task=task)
    (first,) = running(endpoint)
    (tmp_path / "broken").touch()
    with traffic(endpoint.url):
        cluster.client.put("/v1/job/fragile/scale", {"Target": {"Group": "main"}, "Count": 2})
        wait_until(lambda: any(one["ClientStatus"] == "failed" for one in endpoint.job.allocations()), interval=0.1)
        (tmp_path / "broken").unlink()
        wait_until(lambda: endpoint.status()["Healthy"] == 2, timeout=90, interval=0.1)
        assert first["ID"] in [one["ID"] for one in running(endpoint)]


def test_a_replica_that_fails_its_check_later_no_longer_counts(cluster, tmp_path):
    (tmp_path / "loaded").touch()
    endpoint = start(cluster, "ailing", env={"LOADED": f"{tmp_path}/loaded"})
    wait_until(lambda: endpoint.status()["State"] == "ready", interval=0.1)
    (tmp_path / "loaded").unlink()
    wait_until(lambda: not endpoint.status()["Healthy"], interval=0.2)
    assert "fails its check" in endpoint.status()["Problems"][0]


def filling_the_room(**group):
    """Fields with which the cluster has room for one replica."""
    pinned = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "n1"}]
    return {"group": {"Constraints": pinned, **group}, "task": {"Resources": {"CPU": 15000, "MemoryMB": 64}}}


def test_an_idle_endpoint_yields_its_room_and_the_waiting_request_has_a_reason(cluster, monkeypatch):
    monkeypatch.setattr("orch.core.serving.yielding.MIN_TURN", 3 * SECOND)
    fields = {"MinReplicas": 0, **filling_the_room()}
    second = start(cluster, "second", **fields)
    wait_for_sleep(second)
    first = start(cluster, "first", IdleTimeout=600 * SECOND, **fields)
    with ThreadPoolExecutor(1) as pool:
        with request(f"{first.url}/stream?/never"):
            waiting = pool.submit(status_of, second.url)
            wait_until(lambda: "no room for a replica" in second.status()["WaitReason"], interval=0.1)
        assert waiting.result() == 200
    assert first.status()["Count"] == 0


def test_without_room_the_newest_drain_timeout_ends_an_old_stream(cluster):
    endpoint = start(cluster, "last", **filling_the_room())
    with request(f"{endpoint.url}/stream?/never"):
        start(cluster, "last", env={"RELEASE": "2"}, **filling_the_room(ShutdownDelay=SECOND))
        assert facts(endpoint.url)["env"]["RELEASE"] == "2"


def test_a_bad_release_gives_the_only_room_back_to_a_sleeping_stable_release(cluster, monkeypatch):
    monkeypatch.setattr("orch.core.serving.trials.trial_length", lambda *_: 3 * SECOND)
    fields = {"MinReplicas": 0, **filling_the_room()}
    endpoint = start(cluster, "tried", env={"RELEASE": "1"}, **fields)
    wait_for_sleep(endpoint)
    stable_version = endpoint.job.describe()["Version"]
    fields["task"]["Config"] = {"command": "/bin/sleep", "args": ["600"]}
    cluster.submit(endpoint_job("tried", **fields))
    wait_until(lambda: [alloc["JobVersion"] > stable_version for alloc in running(endpoint)] == [True], interval=0.1)
    monkeypatch.setattr("orch.core.serving.trials.is_interrupted", lambda _: False)  # the pause must last for the check
    assert facts(endpoint.url)["env"]["RELEASE"] == "1"
    assert any("longer trial" in problem for problem in endpoint.status()["Problems"])


def test_a_draining_replica_with_a_static_port_does_not_close_its_node(cluster):
    group = {"Constraints": [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "n1"}]}
    fields = {"Port": free_port(), "group": group}
    endpoint = start(cluster, "static", **fields)
    with request(f"{endpoint.url}/stream?/never"):
        update = cluster.submit(endpoint_job("static", env={"RELEASE": "2"}, **fields))
        wait_until(lambda: len(running(endpoint)) == 2, interval=0.1)
        cluster.submit(endpoint_job("neighbour", group=group)).wait("healthy", 30)
    update.wait("healthy", 90)
    assert facts(endpoint.url)["env"]["RELEASE"] == "2"


@needs_root
def test_replicas_share_a_host_and_a_port_that_nobody_else_reaches(cluster):
    task = {"Config": {"command": "/bin/sh", "args": ["-c", f"exec {psutil.Process().exe()} -m http.server $PORT"]}}
    endpoint = start(
        cluster,
        "closed",
        mode="bridge",
        Port=8123,
        Check="/",
        MinReplicas=2,
        MaxReplicas=2,
        task=task,
        group={"Constraints": [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "n1"}]},
    )
    assert status_of(endpoint.url) == 200
    for stub in running(endpoint):
        alloc = cluster.client.get(f"/v1/allocation/{stub['ID']}").data
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((alloc["NetworkStatus"]["Address"], 8123), 10)
        (port,) = alloc["AllocatedResources"]["Shared"]["Ports"]
        with pytest.raises(ConnectionError):
            request(f"http://{port['HostIP']}:{port['Value']}/")
        assert not cluster.client.get(f"/v1/node/{stub['NodeID']}").data.get("SecretID")


def test_a_killed_relay_and_a_killed_ingress_return(cluster):
    endpoint = start(cluster, "robust")
    before = facts(endpoint.url)["env"]
    for port in (int(before["NOMAD_PORT_orch_relay"]), urlsplit(endpoint.url).port):
        psutil.Process(pid := listener(port)).kill()
        wait_until(lambda port=port, pid=pid: listener(port) not in (None, pid), interval=0.2)
        assert facts(endpoint.url)["env"] == before
    endpoint.job.stop()
    wait_until(lambda: listener(int(before["NOMAD_PORT_orch_relay"])) is None, interval=0.2)


def test_requests_need_neither_servers_nor_agents(tmp_path):
    with threaded_cluster(tmp_path, options=NODE) as world, ingresses(world):
        endpoint = start(orch.Cluster(orch.Client(world.address)), "alone")
        url, parts = endpoint.url, world.parts
        before = facts(url)["env"]

        async def restart():
            start_duties(parts.start_server(1, options={"ingress.port": str(urlsplit(url).port)}), [serve_endpoints])
            parts.start_node("n1", options=NODE)

        with traffic(url), request(f"{url}/stream?{tmp_path}/end") as stream:
            do(world, parts.nodes["n1"].close())
            do(world, parts.end_server(1))
            assert facts(url)["env"] == before
            do(world, restart())
            wait_until(lambda: parts.server.endpoints.reports and parts.nodes["n1"].client.runners())
            (tmp_path / "end").touch()
            assert stream.read() == b"first\nlast\n"
        assert facts(url)["env"] == before


def test_a_port_in_use_is_named_and_taken_once_free(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.server.serving.ingress_keeper.RETRY_SECONDS", 0.5)
    with threaded_cluster(tmp_path, nodes=0) as world, ingresses(world):
        cluster = orch.Cluster(orch.Client(world.address))
        with socket.create_server(("127.0.0.1", int(world.parts.server.settings["ingress.port"]))):
            endpoint = orch.EndpointHandle(cluster.submit(endpoint_job("late")))
            wait_until(lambda: "set the server option ingress.port" in str(endpoint.status()["Problems"]), interval=0.1)
        assert status_of(f"{endpoint.url}-not") == 404


@needs_root
@pytest.mark.extended
def test_a_podman_container_is_served_from_its_bridge(tmp_path):
    task = {
        "Driver": "podman",
        "Config": {"image": IMAGE, "command": "httpd", "args": ["-f", "-p", "${PORT}", "-h", "/"]},
    }
    with (
        podman_service() as address,
        threaded_cluster(tmp_path, options={**NODE, "podman.socket": address}) as world,
        ingresses(world),
    ):
        endpoint = start(orch.Cluster(orch.Client(world.address)), "files", mode="bridge", Check="", task=task)
        assert status_of(f"{endpoint.url}/bin/busybox") == 200
