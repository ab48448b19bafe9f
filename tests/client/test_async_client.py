"""The asyncio client against a real server."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

import orch
from orch.client import async_calls, calls
from orch.model.errors import NotFound, SystemFailure
from scripts.await_calls import awaited
from tests.requests.conftest import job


def test_async_methods_are_generated_from_the_sync_methods() -> None:
    written = Path(async_calls.__file__).read_text()
    assert written == awaited(Path(calls.__file__).read_text()), "run scripts/await_calls.py"


async def test_typed_responses_have_every_field(address: str) -> None:
    async with orch.AsyncClient(address) as client:
        response = await client.register_job(job("aw-a"))
        assert response["JobModifyIndex"] and response["Warnings"] == ""
        found = await client.job("aw-a")
        assert found["ID"] == "aw-a" and found["Status"] == "pending"
        evaluation = await client.evaluation(response["EvalID"])
        assert evaluation["StatusDescription"] == ""  # the server omits empty fields
        with pytest.raises(NotFound, match=r"^job not found$"):
            await client.job("none")


async def test_many_blocking_queries_wait_concurrently(address: str) -> None:
    async with orch.AsyncClient(address) as client:
        await client.register_job(job("aw-w", Priority=10))
        _, meta = await client.get("/v1/job/aw-w")
        waiting = [asyncio.create_task(client.get("/v1/job/aw-w", index=meta.index, wait="60s")) for _ in range(50)]
        await client.register_job(job("aw-w", Priority=20))
        assert all(reply.meta.index > meta.index for reply in await asyncio.gather(*waiting))


async def test_events_are_streamed_as_they_happen(address: str) -> None:
    async with orch.AsyncClient(address) as client:
        async for event in client.stream("/v1/event/stream", topic="Job:aw-e"):
            if event:
                assert event["Events"][0]["Type"] == "JobRegistered"
                break
            await client.register_job(job("aw-e"))


async def test_an_unreachable_server_is_reported() -> None:
    async with orch.AsyncClient("127.0.0.1:9") as client:
        with pytest.raises(SystemFailure, match=r"no server responds at http://127\.0\.0\.1:9"):
            await client.jobs()
