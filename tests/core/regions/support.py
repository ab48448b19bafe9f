"""Helpers of the tests that run several regions."""

from __future__ import annotations

import asyncio
import sys
import uuid
from asyncio.subprocess import PIPE, STDOUT
from collections.abc import Awaitable, Callable
from typing import Any

from tests.support.regions import FederatedRegions
from tests.support.wait import TIMEOUT


async def eventually(attempt: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat an attempt until its result is true."""
    async with asyncio.timeout(TIMEOUT):
        while not (result := await attempt()):
            await asyncio.sleep(0.05)
    return result


async def ok(world: FederatedRegions, name: str, method: str, target: str, body: Any = None, token: str = "") -> Any:
    """The JSON of a successful response. The request is repeated while a connection between regions comes up."""
    key = {"Idempotency-Key": uuid.uuid4().hex}

    async def attempt() -> Any:
        reply = await world.http(name, method, target, body, token=token, headers=key)
        return reply.status not in (502, 504) and reply

    reply = await eventually(attempt)
    assert reply.status < 300, f"{method} {target}: {reply.status} {reply.text}"
    return reply.json()


async def orch(address: str, *words: str, stdin: bytes = b"") -> tuple[int | None, str]:
    """Run the CLI against an address; returns the exit code and all output."""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", "import sys; from orch.cli.main import main; sys.exit(main(sys.argv[1:]))", *words,
        env={"ORCH_ADDR": address}, stdin=PIPE, stdout=PIPE, stderr=STDOUT,
    )  # fmt: skip
    output, _ = await process.communicate(stdin)
    return process.returncode, output.decode()
