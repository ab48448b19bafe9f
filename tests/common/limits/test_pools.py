"""Team A exhausts each pool, and team B's run succeeds."""

from __future__ import annotations

import asyncio
import os
import select
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
import websocket

from orch.common.integrations.consul import ConsulAgent
from orch.common.limits.turns import Turns
from orch.common.run_data import wire
from orch.core.lifecycle.events import hook_message
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.state.run_data import stored
from orch.core.state.workloads import job_history
from orch.core.state.workloads.job_history import histories
from orch.core.watchers.history import trim
from orch.model.errors import DiskFull
from orch.model.options.integrations import place_of
from orch.model.tenants.shares import OverShare, Pool, why
from orch.model.util.sizes import MIB
from orch.model.work import WorkClass
from orch.node.consul import queries
from orch.node.fs import spool
from orch.node.fs.disk_space import used_bytes
from orch.node.processes import cgroups
from orch.sdk.client.logs import log_chunks
from orch.server.api.http import dry_views, pacing, worker_process
from orch.server.api.routes import forecast
from tests.common.limits.site import CLIENT_SLOTS, DISK_MB, SLEEP, SLOTS, WAIT, Site, Team, events, python, until
from tests.common.limits.workloads import container, fill, keep_writing, leave, with_cache, write
from tests.support.consul import consul
from tests.support.overload import taken
from tests.support.store_world import start_chunk

pytestmark = pytest.mark.slow

# --- a node ----------------------------------------------------------------------------------------------------------


def disk(site: Site) -> None:
    training = site.b.start(write("local/data", 90), disk_mb=85)  # larger than A, but less far over its request
    script = f"echo 7 > local/saves/step; {write('local/data', 60)}; {keep_writing('>> local/data')}"
    hog = site.a.submit(script, Orch={"Checkpoint": "local/saves"})
    outcome = site.a.outcome(hog)
    assert outcome.reason == "disk pressure" and "10 MiB requested" in outcome.message
    until(lambda: hog.is_finished and not (hog.folders.task("t") / "local/data").exists())
    assert site.cluster.read(lambda state: stored.generations(state, stored.owner_of(state, ("a", hog.job.id))))
    assert training.running_tasks()


def inodes(site: Site) -> None:
    hog = site.a.submit(f"cd local; seq 9200 | xargs touch; {SLEEP}")
    assert "running out of inodes" in site.a.outcome(hog).message


def process_ids(site: Site) -> None:
    site.patch.setattr(cgroups, "PARENT", f"orch-pools-{os.getpid()}")
    training = site.b.start("for n in $(seq 50); do sleep 300 & done")  # more than any one allocation of A
    parent = Path(cgroups._pids_tree(cgroups.ROOT), cgroups.PARENT)
    site.held.callback(lambda: cgroups.remove((*cgroups.find(cgroups.SUPERVISORS), *cgroups.find(""))))
    site.held.callback(site.purge)
    (parent / "pids.max").write_text("180")
    hogs = [site.a.start(f"for n in $(seq {count}); do sleep 300 & done") for count in (45, 35, 35)]
    outcome = site.a.outcome(hogs[0])
    assert outcome.reason == "PID pressure" and why(Pool.PROCESS_IDS, "a") in outcome.message
    assert all(runner.running_tasks() for runner in (training, *hogs[1:]))


def leak_connections(site: Site, pool: Pool, slots: Any) -> None:
    site.patch.setattr(slots, "capacity", SLOTS)
    code = "import socket, time; held = [socket.socket(socket.AF_UNIX) for _ in range(20)]"
    hog = site.a.submit(python(f'{code}; [s.connect("secrets/api.sock") for s in held]; time.sleep(300)'))
    until(lambda: why(pool, "a") in events(hog))
    assert len(slots) == SLOTS


def streams(site: Site) -> None:
    hog = site.a.start()
    followed = [log_chunks(site.a.client(), hog.alloc.id, "t", "stdout", follow=True) for _ in range(SLOTS)]
    for stream in followed:
        assert next(site.held.enter_context(closing(stream))) == b"ready\n"
    assert (
        why(Pool.STREAMS, "a")
        in site.a.request("GET", f"/v1/client/fs/cat/{hog.alloc.id}?path=alloc/logs/t.stdout.0").text
    )
    assert site.b.log(site.b.start()) == "ready\n"
    with pytest.raises(OverShare, match=why(Pool.STREAMS, "a")):
        next(followed[-1])


def forwards(site: Site) -> None:
    def listener(team: Team) -> Callable[[], websocket.WebSocket]:
        code = 'import os, socket, time; s = socket.create_server(("127.0.0.1", int(os.environ["NOMAD_PORT_p"])))'
        network = {"Networks": [{"DynamicPorts": [{"Label": "p"}]}]}
        runner = team.start(python(f'{code}; print("ready", flush=True); time.sleep(300)'), group=network)
        url = f"ws{site.cluster.address[4:]}/v1/client/allocation/{runner.alloc.id}/port-forward?port=p"

        def connect() -> websocket.WebSocket:
            connection = websocket.create_connection(url, WAIT, header={"X-Nomad-Token": team.token})
            site.held.callback(connection.shutdown)
            return connection

        return connect

    connect = listener(site.a)
    held = [connect() for _ in range(SLOTS)]
    with pytest.raises(websocket.WebSocketBadStatusException, match="used up its share"):
        connect()
    assert listener(site.b)().connected
    assert why(Pool.FORWARDS, "a").encode() in held[-1].recv_frame().data


def task_threads(site: Site) -> None:
    """Each task holds a thread while its template waits for a variable."""
    site.patch.setattr(site.node._shared.workers._backlog, "capacity", SLOTS)
    template = {"DestPath": "local/t", "EmbeddedTmpl": '{{ with nomadVar "nomad/jobs" }}{{ .x }}{{ end }}'}
    site.a.submit(group={"Count": SLOTS + 2}, Templates=[template])
    until(lambda: "a" in site.node._shared.workers._backlog.waiting)


def node_threads(site: Site) -> None:
    """Work that hangs, as on a dead network file system."""
    hog = site.a.start()
    threads = site.agent._host_rpc._workers
    released = threading.Event()
    site.held.callback(released.set)
    for _ in range(threads._backlog.capacity):
        threads.of("a").submit(released.wait)
    site.a.send(f"GET /v1/client/fs/ls/{hog.alloc.id}")
    until(lambda: "a" in threads._backlog.waiting)
    assert site.b.request("GET", f"/v1/client/fs/ls/{site.b.start().alloc.id}").ok


def consul_queries(site: Site) -> None:
    site.patch.setattr(queries, "MAX_BLOCKING", 2)
    site.patch.setattr(queries, "POLL_INTERVAL", 10 * WAIT)
    agent = site.held.enter_context(consul())
    pool = site.held.enter_context(closing(queries.Queries(ConsulAgent(place_of(f"127.0.0.1:{agent.port}")))))
    for number in range(4):
        queries.Querier(pool, namespace="a").ask(f"kv/a{number}")
    until(lambda: pool._slots._use["a"] == 2)
    reader = queries.Querier(pool, namespace="b")
    assert reader.ask("kv/b") is None
    until(lambda: pool._slots._use["b"])
    agent.ask("kv/b", "changed")
    until(lambda: reader.ask("kv/b"))


def images(site: Site) -> None:
    site.a.start(**container(site, "echo ready; sleep 300", padding_mb=6))
    unused = [container(site, "true"), container(site, "true")]
    site.b.finish(**unused[0])
    site.a.finish(**unused[1])
    kept = site.node.drivers["docker"]._images.removable
    fill(site, site.disk.with_name("images"), 5)
    until(lambda: unused[1]["Config"]["image"] not in kept())
    assert unused[0]["Config"]["image"] in kept()
    site.b.start(Driver="docker", Config={**unused[0]["Config"], "args": ["-c", "echo ready; sleep 300"]})
    fill(site, site.disk.with_name("images"), 5)
    assert why(Pool.IMAGES, "a") in site.a.outcome(site.a.submit(**container(site, "true"))).message


def upload_cache(site: Site) -> None:
    cache = site.node.uploads
    blocks = [os.urandom(MIB) for _ in range(7)]
    directories = [cache.directory("b", 1)] + [cache.directory("a", 1)] * 6
    for directory, block in zip(directories, blocks, strict=True):
        cache.write(directory, digest_of(block), block)
    hits = [
        cache.read(directory, digest_of(block)) == block for directory, block in zip(directories, blocks, strict=True)
    ]
    assert hits == [True, False, False, False, True, True, True]


def python_caches(site: Site) -> None:
    site.b.finish(**with_cache(write("model", 1)))
    site.a.finish(**with_cache(write("model", 40)))
    fill(site, site.disk, 20)
    until(lambda: used_bytes(str(site.node.data_dir / "python")) < 10 * MIB)
    site.b.finish(**with_cache("test -f model"))


def finished_allocs(site: Site) -> None:
    oldest = site.b.finish()
    sweep = [site.a.finish() for _ in range(5)]
    site.node._collector.collect()
    until(lambda: not sweep[1].folders.root.exists())
    assert oldest.folders.root.exists()


def spooled_logs(site: Site) -> None:
    site.patch.setattr(spool, "GRACE", 0)
    directory = site.disk / "unreachable-archive"
    directory.mkdir()
    logs = spool.Spool(directory)
    for runner in (site.b.finish("echo b"), site.a.finish("seq 200000"), site.a.finish("seq 200000")):
        logs.keep_logs(runner.alloc, runner.tasks, runner.folders.logs)
    logs.free_space(lambda: used_bytes(str(directory)) > 2 * MIB)
    assert [entry.is_dropped for entry in logs.entries()] == [False, True, False]


# --- a server --------------------------------------------------------------------------------------------------------


def client_connections(site: Site) -> None:
    responses = [site.a.send("GET /v1/namespaces").recv(4096) for _ in range(CLIENT_SLOTS + 1)]
    assert b"200 OK" in responses[0] and why(Pool.CLIENT_CONNECTIONS, "a").encode() in responses[-1]


def chunk_connections(site: Site) -> None:
    def connect(team: Team) -> socket.socket:
        access = team.store().call(protocol.ACCESS, protocol.AskAccess(scope=protocol.Scope(namespace=team.name)))
        return site.held.enter_context(wire.connect((access.host, access.port), access).socket)

    until(lambda: not site.server.run_data.gateway._slots)
    held = [connect(site.a) for _ in range(SLOTS)]
    connect(site.b)
    assert held[-1].recv(1) == b""


def chunk_transfers(site: Site) -> None:
    def start(team: Team) -> socket.socket:
        request = protocol.AskAccess(scope=protocol.Scope(namespace=team.name), client=team.name)
        access = team.store().call(protocol.ACCESS, request)
        return site.held.enter_context(start_chunk((access.host, access.port), access))

    slots = site.server.run_data.gateway._lanes._slots
    site.held.enter_context(patch.object(slots, "capacity", 2))
    held = [start(site.a) for _ in range(2)]
    until(lambda: len(slots) == 2)
    start(site.b)
    assert select.select(held, [], [], WAIT)[0][0].recv(1) == b""


def body_memory(site: Site) -> None:
    body = b"Content-Length: 16000000\r\n\r\n" + b" " * (13 * MIB)
    held = [site.a.send("PUT /v1/jobs", site.a.new_token(), body) for _ in range(5)]
    assert why(Pool.BODY_MEMORY, "a").encode() in select.select(held, [], [], WAIT)[0][0].recv(4096)
    assert site.b.request("PUT", "/v1/search", data=b'{"Context": "jobs"}' + b" " * (14 * MIB)).ok


def queue_behind(site: Site, turn: Any, count: int, path: str, body: Any) -> tuple[Callable[[], None], list[Any]]:
    """A holds a turn, and sends requests with a token each. Returns what ends the turn, and the responses."""
    threads = site.held.enter_context(ThreadPoolExecutor(count))
    site.do(turn.__aenter__())
    holding = site.held.enter_context(ExitStack())
    holding.callback(lambda: site.do(turn.__aexit__(None, None, None)))
    return holding.close, [threads.submit(site.a.request, "PUT", path, body, site.a.new_token()) for _ in range(count)]


def plans(site: Site, count: int) -> None:
    """A's plans wait behind a slow plan. Four of them hold all threads for expensive requests."""
    job = site.a.job()
    _, waiting = queue_behind(
        site, dry_views.dry_view(site.server, "a"), count, f"/v1/job/{job['ID']}/plan", {"Job": job}
    )
    turns = site.server.api_state.of(dry_views._ViewsByStore)[site.server.replica.store].turns
    until(lambda: turns.count("a") > min(count, 4))
    job = site.b.job()
    assert site.b.request("PUT", f"/v1/job/{job['ID']}/plan", {"Job": job}).ok
    assert turns.count("a") == 1 + min(count, 4) and not any(response.done() for response in waiting)


def goes_next(site: Site, turns: Any, path: str, body: Any, is_queued: Callable[[list[Any]], bool]) -> list[Any]:
    end_turn, responses = queue_behind(site, turns.turn("a"), 1, path, body)
    until(lambda: is_queued(responses))
    with ThreadPoolExecutor(1) as thread:
        response = thread.submit(site.b.request, "PUT", path, body)
        until(lambda: turns.count("b"))
        end_turn()
        assert response.result().ok
    return responses


def large_job_files(site: Site) -> None:
    turns = worker_process._job_files
    body = {"JobHCL": 'job "j" {}' + " " * 200_000}
    assert not goes_next(site, turns, "/v1/jobs/parse", body, lambda _: turns.count("a") == 2)[0].done()


def forecasts(site: Site) -> None:
    turns = site.server.api_state.of(forecast._Forecasts).turns
    second = goes_next(site, turns, "/v1/queue/forecast", {}, lambda responses: responses[0].done())[0].result()
    assert second.status_code == 429 and why(Pool.FORECASTS, "a") in second.text


def body_turns(site: Site) -> None:
    async def pool() -> Turns:
        return pacing._queues.setdefault(asyncio.get_running_loop(), Turns(1))

    turns = site.do(pool())
    body = {"Context": "jobs", "Padding": " " * MIB}
    assert goes_next(site, turns, "/v1/search", body, lambda _: turns.count("a") == 2)[0].result().ok


def http_downloads(site: Site) -> None:
    def stored_blob(team: Team) -> str:
        job_id = team.start().job.id
        site.do(site.server.run_data.write((team.name, job_id), "model", content))
        return f"/v1/blob/model?job={job_id}"

    content = os.urandom(MIB)
    busy = taken(site.server, WorkClass.DOWNLOAD, "a")
    seats = site.do(busy.__aenter__())
    site.held.callback(lambda: site.do(busy.__aexit__(None, None, None)))
    site.a.send(f"GET {stored_blob(site.a)}&namespace=a")
    until(lambda: "a" in seats.waiting)
    assert site.b.request("GET", stored_blob(site.b)).content == content


def run_data(site: Site) -> None:
    leave(site, site.disk, 70)
    store = site.a.store()
    with pytest.raises(DiskFull, match=why(Pool.RUN_DATA, "a")):
        for sent in range(DISK_MB):
            block = os.urandom(MIB)
            store.reserve([(digest_of(block), MIB)], sent * MIB)
            store.put(digest_of(block), block)


def history(site: Site) -> None:
    """The logs are short, because a job with a long log has a date, until which no limit applies."""
    jobs = [team.finish("head -c 120000 /dev/urandom").job.id for team in (site.b, *[site.a] * 8)]

    def evicted(state: Any) -> list[str]:
        if sum(bool(row.logs) for row in histories(state).values() if row.job_id in jobs) < len(jobs):
            return []
        policy = replace(site.server.history.policy, max_mb=1)
        return [key[1] for key in trim(state, policy, now=site.server.clock.now()).evicted]

    assert until(lambda: site.cluster.read(evicted)) in [[job] for job in jobs[1:]]


EXHAUST: dict[Pool, Callable[[Site], None]] = {
    Pool.DISK: disk,
    Pool.INODES: inodes,
    Pool.PROCESS_IDS: process_ids,
    Pool.NODE_CONNECTIONS: lambda site: leak_connections(
        site, Pool.NODE_CONNECTIONS, site.agent._tunnel_listeners._slots
    ),
    Pool.STREAMS: streams,
    Pool.FORWARDS: forwards,
    Pool.TASK_THREADS: task_threads,
    Pool.NODE_THREADS: node_threads,
    Pool.CONSUL_QUERIES: consul_queries,
    Pool.IMAGES: images,
    Pool.UPLOAD_CACHE: upload_cache,
    Pool.PYTHON_CACHES: python_caches,
    Pool.FINISHED_ALLOCS: finished_allocs,
    Pool.SPOOL: spooled_logs,
    Pool.CLIENT_CONNECTIONS: client_connections,
    Pool.TUNNELS: lambda site: leak_connections(site, Pool.TUNNELS, site.server.tunnels._tunnels._slots),
    Pool.CHUNK_CONNECTIONS: chunk_connections,
    Pool.CHUNK_TRANSFERS: chunk_transfers,
    Pool.BODY_MEMORY: body_memory,
    Pool.SERVER_THREADS: lambda site: plans(site, 20),
    Pool.BODY_TURNS: body_turns,
    Pool.DOWNLOADS: http_downloads,
    Pool.WORKER_PROCESS: large_job_files,
    Pool.DRY_RUNS: lambda site: plans(site, 3),
    Pool.FORECASTS: forecasts,
    Pool.RUN_DATA: run_data,
    Pool.HISTORY: history,
}


@pytest.mark.parametrize("pool", Pool, ids=lambda pool: pool.name.lower())
def test_team_a_exhausts_a_pool_and_the_run_of_team_b_succeeds(site: Site, pool: Pool) -> None:
    EXHAUST[pool](site)
    site.b.run()


@pytest.mark.parametrize("item", ["log link", "event text", "record", "statistics"])
def test_a_bad_item_of_team_a_fails_no_batch_with_an_item_of_team_b(site: Site, item: str) -> None:
    def failing(real: Any, is_bad: Callable[..., bool]) -> Any:
        return lambda *arguments: 1 / 0 if is_bad(*arguments) else real(*arguments)

    if item == "log link":
        site.a.finish("ln -sf /dev/null ../alloc/logs/t.stdout.0")
    elif item == "event text":
        site.a.start().state.note("t", hook_message(os.fsdecode(b"cannot read \xff")))
    elif item == "record":
        site.patch.setattr(
            job_history, "final_record", failing(job_history.final_record, lambda _, job: job.namespace == "a")
        )
        site.a.finish()
    else:
        driver, bad = site.a.start().running("t")
        site.patch.setattr(driver, "stats", failing(driver.stats, lambda handle: handle == bad))
        assert site.b.start().alloc.id in site.agent._host_rpc._operations.metrics()["allocs"]
    key = job_history.key_of(site.b.finish("echo kept").alloc)
    until(lambda: (row := site.cluster.read(lambda state: histories(state).get(key))) and row.logs and row.record)
