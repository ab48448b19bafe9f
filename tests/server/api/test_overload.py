"""A busy server rejects what it cannot start in time, without effect, and clients retry."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from unittest.mock import Mock, create_autospec

import pytest

from orch.common.protocols import to_server
from orch.common.protocols.messages import ClaimVolume
from orch.model.errors import OrchError, Unavailable
from orch.model.work import LIMITS, OVERLOAD_HEADER, WorkClass
from orch.sdk.client import overload
from orch.sdk.client.async_client import AsyncClient
from orch.sdk.client.overload import RetryBudget
from orch.sdk.client.sync_client import Client
from orch.server.api.http import callers, lists, request_body, server
from orch.server.api.http.freshness import Freshness
from orch.server.api.http.routes import ROUTES
from orch.server.api.routes import volumes
from orch.server.consensus.read_lease import ReadLease
from tests.support.cluster import local_cluster, until
from tests.support.overload import taken
from tests.support.regions import local_regions
from tests.support.secured import job_of, secured, shell_task

ITEMS = {"Items": {"key": "value"}}
OTHER_TEAM = 'namespace "other" { variables { path "*" { capabilities = ["write"] } } }'


@pytest.fixture
def short_deadlines(monkeypatch):
    for work in (WorkClass.WRITE, WorkClass.LIST):
        monkeypatch.setitem(LIMITS, work, LIMITS[work]._replace(deadline=0.2))


async def test_a_rejected_write_has_no_effect_and_other_work_goes_on(tmp_path, short_deadlines):
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/namespace", {"Name": "other"})
        member = await api.secret("other", OTHER_TEAM)
        lock = (await api.ok("PUT", "/v1/var/lock?lock-acquire", {**ITEMS, "Lock": {"TTL": "1m"}}))["Lock"]
        async with taken(api.cluster.server, WorkClass.WRITE):
            async with api.session.put("/v1/var/a", json=ITEMS, headers={"X-Nomad-Token": api.root}) as response:
                assert response.status == 429 and "did not start the request" in await response.text()
                assert (response.headers["Retry-After"], response.headers[OVERLOAD_HEADER]) == ("1", "write")
            assert (await api.raw("GET", "/v1/var/a"))[0] == 404
            await api.ok("PUT", "/v1/var/lock?lock-renew", {"Lock": {"ID": lock["ID"]}})
            await api.ok("PUT", "/v1/var/b?namespace=other", ITEMS, token=member)
            await api.ok("DELETE", "/v1/acl/policy/other")
        metrics = (await api.raw("GET", "/v1/metrics?format=prometheus"))[1]
        [line] = [line for line in metrics.splitlines() if "overload_rejected{" in line and "default" in line]
        assert 'class="write"' in line and line.endswith(" 1.0")
        health = "/v1/operator/autopilot/health"
        while '"overload"' not in (text := (await api.raw("GET", health))[1]):
            await api.cluster.server.replica.changed(0.1)
        assert 'writes of namespace \\"default\\" (1, most from the token ' in text


@pytest.mark.parametrize("is_audited", [False, True])
async def test_a_shed_repetition_is_routed_only_for_the_audit_log(tmp_path, monkeypatch, is_audited):
    monkeypatch.setattr("orch.core.limits.seats.SHED_SECONDS", 600.0)
    monkeypatch.setattr("orch.core.limits.seats.PATIENT_REQUESTS", 0)
    monkeypatch.setitem(LIMITS, WorkClass.WRITE, LIMITS[WorkClass.WRITE]._replace(seats=1, target=0))
    async with secured(tmp_path, **{"audit.enabled": str(int(is_audited))}) as api:

        async def delete(path):
            async with api.session.delete(f"/v1/var/{path}", headers={"X-Nomad-Token": api.root}) as response:
                headers = [pair for pair in response.headers.items() if pair[0].lower() not in ("date", "x-request-id")]
                return response.status, headers, await response.text()

        await api.ok("PUT", "/v1/var/kept", ITEMS)
        async with taken(api.cluster.server, WorkClass.WRITE, deadline=0.1) as seats:
            after_deadline = await delete("kept")
            seats.limits = seats.limits._replace(deadline=600.0)
            queued = asyncio.gather(delete("a"), delete("a"))
            await until(lambda: seats.waiting.total() == 2)
            routed = Mock(wraps=server.make_query)
            monkeypatch.setattr(server, "make_query", routed)
            assert after_deadline[0] == 429 and await delete("kept") == await delete("a") == after_deadline
            assert routed.call_count == 1 + is_audited
            await api.ok("GET", "/v1/var/kept")
        assert [status for status, _, _ in await queued] == [204, 204]
        assert (await delete("a"))[0] == 204
        assert [work.count for work in api.cluster.server.rpc.admission.rejected()] == [3]


async def test_a_write_whose_client_has_left_is_not_started(tmp_path):
    async with secured(tmp_path) as api:
        async with taken(api.cluster.server, WorkClass.WRITE) as seats:
            request = asyncio.create_task(api.raw("PUT", "/v1/var/left", ITEMS))
            await until(lambda: seats.waiting)
            request.cancel()
            await until(lambda: not seats.waiting)
        await api.ok("PUT", "/v1/var/later", ITEMS)
        assert [variable["Path"] for variable in await api.ok("GET", "/v1/vars")] == ["later"]


async def test_a_client_that_is_still_sending_holds_no_seat(tmp_path):
    async with secured(tmp_path) as api:
        _, writer = await asyncio.open_connection("127.0.0.1", int(api.cluster.address.rpartition(":")[2]))
        head = f"X-Nomad-Token: {api.root}\r\nContent-Length: 99\r\nExpect: 100-continue"
        writer.write(f"PUT /v1/var/a HTTP/1.1\r\nHost: localhost\r\n{head}\r\n\r\n{{".encode())
        for _ in range(3):
            await api.ok("GET", "/v1/vars")
        assert not api.cluster.server.rpc.admission.seats(WorkClass.WRITE).running
        writer.close()


async def test_64_connections_of_one_client_are_all_served(tmp_path, monkeypatch):
    monkeypatch.setitem(LIMITS, WorkClass.WRITE, LIMITS[WorkClass.WRITE]._replace(seats=4, deadline=0.001, target=0))
    monkeypatch.setattr("orch.common.rpc.admission.TICK_SECONDS", 0.002)
    async with secured(tmp_path) as api:

        async def write(number):
            return [(await api.raw("PUT", f"/v1/var/{number}", ITEMS))[0] for _ in range(2)]

        assert await asyncio.gather(*map(write, range(64))) == [[200, 200]] * 64
        assert [429] in [statuses[:1] for statuses in await asyncio.gather(*map(write, range(300)))]


async def test_only_a_read_that_takes_long_needs_a_seat_for_lists(tmp_path, short_deadlines, monkeypatch):
    monkeypatch.setattr(callers, "LIST_SECONDS", 60.0)
    monkeypatch.setattr(lists, "SLICE_SECONDS", 60.0)
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/var/a", ITEMS)
        async with taken(api.cluster.server, WorkClass.LIST):
            assert len(await api.ok("GET", "/v1/vars")) == 1
            monkeypatch.setattr(lists, "SLICE_SECONDS", -1.0)
            assert (await api.raw("GET", "/v1/vars"))[0] == 429
            monkeypatch.setattr(lists, "SLICE_SECONDS", 60.0)
            assert (await api.raw("GET", "/v1/vars"))[0] == 429, "a known list waits before its first slice"
            assert len(await api.ok("GET", "/v1/vars?prefix=a")) == 1
        assert len(await api.ok("GET", "/v1/vars")) == 1
        async with taken(api.cluster.server, WorkClass.LIST):
            assert len(await api.ok("GET", "/v1/vars")) == 1, "the list was short the last time"


async def test_a_rejected_list_costs_no_read_barrier(tmp_path, short_deadlines, monkeypatch):
    monkeypatch.setattr(callers, "LIST_SECONDS", 0.0)
    async with secured(tmp_path) as api:
        await api.ok("GET", "/v1/vars?consistent")
        catch_up = create_autospec(Freshness.catch_up, side_effect=Freshness.catch_up)
        monkeypatch.setattr(Freshness, "catch_up", catch_up)
        async with taken(api.cluster.server, WorkClass.LIST):
            assert (await api.raw("GET", "/v1/vars?consistent"))[0] == 429
        assert catch_up.call_count == 0
        await api.ok("GET", "/v1/vars?consistent")
        assert catch_up.call_count == 1


async def test_a_read_barrier_serves_only_the_requests_that_arrived_before_it_began():
    clock = asyncio.get_running_loop().time
    arrivals = []

    async def read_barrier(timeout):
        arrivals.append(clock())

    follower = Mock(is_leader=False, read_barrier=read_barrier)
    lease = ReadLease(follower)
    queued = clock() - 1
    await lease.confirm(since=queued)
    await lease.confirm(since=queued)
    [during_barrier] = arrivals
    await lease.confirm(since=during_barrier)
    await lease.confirm()
    assert len(arrivals) == 3


async def test_a_blocking_query_waits_without_a_seat(tmp_path):
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/var/a", ITEMS)
        watch = asyncio.create_task(api.ok("GET", f"/v1/vars?index={api.state.table_index('variables')}"))
        for _ in range(3):
            await api.ok("GET", "/v1/status/leader")
        await until(lambda: not api.cluster.server.rpc.admission.seats(WorkClass.READ).running)
        assert not watch.done()
        await api.ok("PUT", "/v1/var/b", ITEMS)
        assert len(await watch) == 2


@pytest.mark.parametrize("is_async", [False, True])
async def test_clients_retry_until_their_timeout(tmp_path, short_deadlines, is_async):
    async def put(path, timeout):
        if not is_async:
            return await asyncio.to_thread(Client(api.cluster.address, api.root, timeout=timeout).put, path, ITEMS)
        async with AsyncClient(api.cluster.address, api.root, timeout=timeout) as client:
            return await client.put(path, ITEMS)

    async with secured(tmp_path) as api:
        admission = api.cluster.server.rpc.admission
        async with taken(api.cluster.server, WorkClass.WRITE):
            patient = asyncio.create_task(put("/v1/var/patient", 60))
            await until(admission.rejected)
        assert (await patient).data["Path"] == "patient"
        async with taken(api.cluster.server, WorkClass.WRITE):
            with pytest.MonkeyPatch.context() as patch, pytest.raises(Unavailable, match="did not start") as error:
                patch.setattr(overload.JITTER, "uniform", lambda *_: 60.0)
                await put("/v1/var/hasty", 60)
        assert error.value.status == 429 and error.value.is_temporary


def test_retries_have_jitter_and_a_budget():
    budget, now = RetryBudget(), 1e9

    def pause(retries=0):
        return budget.pause(retries, "2", until=now + 30, clock=lambda: now)

    pauses = [pause(retries) for retries in range(40)]
    assert pauses[32:] == [None] * 8 and len(set(pauses[:32])) == 32
    assert pauses[0] <= 3 and min(pauses[:32]) >= 2 and 3 < max(pauses[:32]) <= 6
    for _ in range(6):
        budget.note_response()
    assert pause() and pause() is None
    now += 1
    assert pause() and pause() is None


async def test_no_route_declares_the_class_that_is_measured(tmp_path):
    async with secured(tmp_path):
        assert ROUTES and not [route.path for route in ROUTES if route.work is WorkClass.LIST]


async def test_watchers_of_a_long_list_wait_for_their_turns(tmp_path, short_deadlines, monkeypatch):
    monkeypatch.setattr(lists, "SLICE_SECONDS", -1.0)
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/var/a", ITEMS)
        path = f"/v1/vars?index={api.state.table_index('variables')}"
        async with taken(api.cluster.server, WorkClass.LIST) as seats:
            watch = asyncio.create_task(api.raw("GET", path))
            await api.ok("PUT", "/v1/var/b", ITEMS)
            await until(lambda: seats.waiting or watch.done())
            assert (await api.raw("GET", "/v1/vars"))[0] == 429
        assert (await watch)[0] == 200


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_blocking_query_is_retried_beyond_the_clients_timeout(tmp_path, short_deadlines, monkeypatch, is_async):
    async def watch():
        if not is_async:
            client = Client(api.cluster.address, api.root, timeout=0.5)
            return await asyncio.to_thread(client.get, "/v1/vars", index=1, wait="10ms")
        async with AsyncClient(api.cluster.address, api.root, timeout=0.5) as client:
            return await client.get("/v1/vars", index=1, wait="10ms")

    monkeypatch.setattr(lists, "SLICE_SECONDS", -1.0)
    monkeypatch.setattr(overload.JITTER, "uniform", lambda *_: 0.0)
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/var/a", ITEMS)
        async with taken(api.cluster.server, WorkClass.LIST):
            watcher = asyncio.create_task(watch())
            await until(api.cluster.server.rpc.admission.rejected)
        assert len((await watcher).data) == 1


async def test_a_write_for_another_region_holds_no_seat_here(tmp_path):
    async with local_regions(tmp_path) as world:
        await asyncio.gather(world.start("eu"), world.start("us"))
        async with AsyncClient(world["eu"].address) as client:
            await client.put("/v1/agent/join", None, address=world.api("us"))
            async with taken(world["us"].server, WorkClass.WRITE, deadline=60.0) as seats:
                job = {"Job": job_of("web", shell_task("true"), Region="us")}
                write = asyncio.create_task(client.put("/v1/jobs", job))
                await until(lambda: seats.waiting)
                running = dict(world["eu"].server.rpc.admission.seats(WorkClass.WRITE).running)
            await write
        assert not running


def test_calls_that_wait_for_a_volumes_host_hold_no_seat():
    handlers = (volumes.create, volumes.register, volumes.delete)
    assert {route.work for route in ROUTES if route.handler in handlers} == {WorkClass.WAITING}


async def test_an_encrypted_message_keeps_its_class(tmp_path):
    async with local_cluster(tmp_path, nodes=0) as cluster:
        rpc = cluster.server.rpc
        async with taken(cluster.server, WorkClass.CLUSTER, "", deadline=0.1):
            with suppress(OrchError):  # the allocation is unknown
                await rpc.call_server(
                    rpc.id, to_server.CLAIM_VOLUME, ClaimVolume(node_id="", secret_id="", alloc_id="", name="")
                )
        assert not rpc.admission.rejected()


@pytest.mark.parametrize("is_shed", [False, True])
async def test_a_blocking_query_that_arrives_at_a_busy_server_keeps_its_wait(tmp_path, monkeypatch, is_shed):
    monkeypatch.setattr("orch.core.limits.seats.SHED_SECONDS", 600.0 if is_shed else -1.0)
    monkeypatch.setattr("orch.core.limits.seats.PATIENT_REQUESTS", 0)
    monkeypatch.setitem(LIMITS, WorkClass.READ, LIMITS[WorkClass.READ]._replace(seats=1))
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/var/a", ITEMS)
        path = f"/v1/var/a?index={api.state.table_index('variables')}"
        watches = []
        async with taken(api.cluster.server, WorkClass.READ, deadline=0.1) as seats:
            for _ in range(3):
                assert (await api.raw("GET", "/v1/var/a"))[0] == 429
                watches.append(asyncio.create_task(api.raw("GET", path)))
                await until(lambda: seats.waiting.total() == len(watches) or watches[-1].done())
            assert (await api.raw("GET", f"{path}&wait=10ms"))[0] == 429
        await api.ok("PUT", "/v1/var/a", {"Items": {"key": "changed"}})
        assert [status for status, _ in await asyncio.gather(*watches)] == [200] * 3


@pytest.mark.parametrize(("method", "path"), [("PUT", "/v1/var/lock?lock-renew"), ("GET", "/v1/status/leader")])
async def test_urgent_requests_pass_their_callers_backlog(tmp_path, monkeypatch, method, path):
    paused = []
    async with secured(tmp_path) as api:
        with monkeypatch.context() as patch:
            patch.setattr(callers, "TURN_SECONDS", 600.0)
            patch.setattr(callers, "WAKE_AT_ONCE", 1)
            patch.setattr(callers.Caller, "_plan_turn", lambda *_: None)
            patch.setattr(callers.Caller, "charge", lambda caller, _: paused.append(caller))
            lock = (await api.ok("PUT", "/v1/var/lock?lock-acquire", {**ITEMS, "Lock": {"TTL": "1m"}}))["Lock"]
            caller = paused[-1]
            caller._spent = 600.0
            paused.clear()
            earlier = asyncio.create_task(api.ok("GET", "/v1/vars"))
            await until(lambda: len(paused) == 1)
            urgent = asyncio.create_task(api.ok(method, path, {"Lock": {"ID": lock["ID"]}}))
            await until(lambda: len(paused) == 2)
            caller._begin_turn()
            first, _ = await asyncio.wait((earlier, urgent), return_when=asyncio.FIRST_COMPLETED)
        caller._begin_turn()
        await asyncio.gather(earlier, urgent)
        assert first == {urgent}


async def test_the_queue_for_a_callers_turn_has_a_bound(tmp_path, monkeypatch):
    paused = []
    async with secured(tmp_path) as api:
        with monkeypatch.context() as patch:
            patch.setattr("orch.core.limits.seats.MAX_WAITING", 2)
            patch.setattr(callers, "TURN_SECONDS", 600.0)
            patch.setattr(callers.Caller, "_plan_turn", lambda *_: None)
            patch.setattr(callers.Caller, "charge", lambda caller, _: paused.append(caller))
            await api.ok("GET", "/v1/vars")
            caller = paused[-1]
            caller._spent = 600.0
            paused.clear()
            requests = [("PUT", "/v1/var/a", ITEMS)] * 2 + [("GET", "/v1/status/leader")] * 3
            waiting = [asyncio.create_task(api.ok(*request)) for request in requests]
            await until(lambda: len(paused) == len(requests))
            assert (await asyncio.wait_for(api.raw("PUT", "/v1/var/b", ITEMS), 20))[0] == 429
        caller._begin_turn()
        await asyncio.gather(*waiting)
        assert [variable["Path"] for variable in await api.ok("GET", "/v1/vars")] == ["a"]


async def test_a_registration_counts_for_the_namespace_that_gets_the_job(tmp_path, short_deadlines):
    job = job_of("job", shell_task("true"), Namespace="other", Stop=True)
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/namespace", {"Name": "other"})
        server = api.cluster.server
        async with AsyncClient(api.cluster.address, api.root, timeout=10) as client, taken(server, WorkClass.WRITE):
            await client.register_job(job)
        assert server.state().job("other", "job") and not server.state().job("default", "job")
        async with AsyncClient(api.cluster.address, api.root, namespace="default") as client:
            await client.register_job(job)
        assert server.state().job("default", "job")


async def test_an_uploads_wait_for_its_turn_is_not_charged_to_the_client(tmp_path, monkeypatch):
    deadlines, during_turns = [], []

    def timeout(seconds):
        deadlines.append(asyncio.timeout(seconds))
        return deadlines[-1]

    async def turn():
        during_turns.append(deadlines[-1].when())

    monkeypatch.setattr(request_body, "asyncio", Mock(wraps=asyncio, timeout=timeout))
    monkeypatch.setattr(request_body, "transfer_turn", turn)
    monkeypatch.setattr(request_body, "TURN_BYTES", 1000)
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/var/a", {"Items": {"key": "x" * 1000}})
    assert during_turns == [None] and deadlines[-1].when() is not None
