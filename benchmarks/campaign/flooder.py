"""`flooder.py URL TOKEN NAMESPACE [CA_FILE]` floods an API until its input ends, and prints the counts of the statuses.

Half of the connections write variables, and half list all allocations. Status 0 is a request without a response.
"""

from __future__ import annotations

import asyncio
import ssl
import sys
from collections import Counter
from typing import Final

import aiohttp

CONNECTIONS: Final = 1000
TIMEOUT_SECONDS: Final = 10


async def main(url: str, token: str, namespace: str, ca_file: str = "") -> None:
    """Each connection repeats its request at once, whatever `Retry-After` says."""
    statuses = Counter[int]()

    async def repeat(session: aiohttp.ClientSession, number: int) -> None:
        write = "PUT", f"/v1/var/{number}?namespace={namespace}", {"Items": {"v": "1"}}
        method, target, body = write if number % 2 else ("GET", "/v1/allocations?namespace=*", None)
        while True:
            try:
                async with session.request(method, target, json=body) as response:
                    await response.read()
                    statuses[response.status] += 1
            except aiohttp.ClientError, TimeoutError:
                statuses[0] += 1
                await asyncio.sleep(1)

    connector = aiohttp.TCPConnector(limit=0, ssl=ssl.create_default_context(cafile=ca_file) if ca_file else True)
    timeout = aiohttp.ClientTimeout(TIMEOUT_SECONDS)
    async with (
        aiohttp.ClientSession(url, headers={"X-Nomad-Token": token}, connector=connector, timeout=timeout) as session,
        asyncio.TaskGroup() as group,
    ):
        tasks = [group.create_task(repeat(session, number)) for number in range(CONNECTIONS)]
        print("flooding", flush=True)
        await asyncio.to_thread(sys.stdin.read)
        for task in tasks:
            task.cancel()
    print(dict(statuses))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
