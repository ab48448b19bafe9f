"""One run of load on three servers, with another team's writes and a lock's renewals beside it."""

from __future__ import annotations

import asyncio
import json
import math
import time
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any, Final, final

import psutil

from benchmarks.hosts import jobs, probe
from benchmarks.overload.users import OK, Address, Request, User
from benchmarks.support import progress

USERS: Final = 50
LISTED: Final = "listed"
OTHER_TEAM: Final = "other"
"""The namespaces of the listed allocations, and of the team that does not flood."""
LOCK: Final = f"/v1/var/lock?namespace={OTHER_TEAM}"
BYSTANDER_PAUSE: Final = 0.5
NORMAL_SECONDS: Final = 1.0
"""A server is back to normal when a write takes less."""
RECOVERY_SECONDS: Final = 20.0
"""A recovery of this length or more has not ended."""
CLOSED_LOOP: Final = {"lists": 6, "submissions": 48}
"""The concurrent requests with which each kind's capacity is measured."""


def small_service(job_id: str, size: int = 1) -> jobs.Document:
    """A job of which hundreds of allocations fit on a host."""
    document = jobs.service(job_id, probe.HOLLOW, size)
    del document["Constraints"]
    group = document["TaskGroups"][0]
    group["Tasks"][0] |= {"Resources": {"CPU": 1, "MemoryMB": 10}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}
    group["EphemeralDisk"] = {"SizeMB": 10}
    return document


_SUBMISSION: Final = json.dumps({"Job": small_service("JOB_ID")}).encode()
REQUESTS: Final[Mapping[str, Callable[[], Request]]] = {
    "lists": lambda: Request(f"GET /v1/allocations?namespace={LISTED}"),
    "submissions": lambda: Request("PUT /v1/jobs", _SUBMISSION.replace(b"JOB_ID", uuid.uuid4().hex.encode())),
}


@dataclass
class Outcome:
    """What one run has observed. A failed request of a bystander took infinitely long."""

    goodput: defaultdict[str, float] = field(default_factory=lambda: defaultdict(float))
    """Successful responses a second in the run's second half, by kind."""
    statuses: Counter[int] = field(default_factory=Counter)
    writes: list[float] = field(default_factory=list)
    renewals: list[float] = field(default_factory=list)
    memory_growth: float = 1.0
    recovery: float = 0.0
    backlog: float = 0.0
    """Seconds from the run's end until the flood's last request has ended. Writes can be quick long before that."""
    lateness: float = 0.0
    """How far the generator fell behind its schedule."""


@final
class Flood:
    """`lock_id` holds `LOCK`."""

    def __init__(self, servers: Sequence[Address], processes: Sequence[psutil.Process], lock_id: str) -> None:
        self._servers = servers
        self._processes = processes
        self._renewal = Request(f"PUT {LOCK}&lock-renew", json.dumps({"Lock": {"ID": lock_id}}).encode())
        self._users = [User(f"127.0.9.{number + 1}") for number in range(USERS)]
        self._bystander = User("127.0.8.1")
        self._tasks: set[asyncio.Task[None]] = set()
        self._half = 0.0
        self._end = 0.0
        self._outcome = Outcome()

    async def run(self, rates: Mapping[str, float], seconds: float, *, retries: bool = False) -> Outcome:
        """Send so many requests a second of each kind, whatever the responses. The rate 0 stands for a closed loop."""
        self._half = time.monotonic() + seconds / 2
        self._end = self._half + seconds / 2
        async with asyncio.TaskGroup() as group:
            group.create_task(self._observe())
            for kind, rate in rates.items():
                if rate:
                    group.create_task(self._open_loop(kind, rate, retries))
                for number in range(0 if rate else CLOSED_LOOP[kind]):
                    group.create_task(self._closed_loop(kind, number))
        await self._recover()
        while self._tasks:
            await asyncio.wait(self._tasks)
        for user in (*self._users, self._bystander):
            user.close()
        return self._outcome

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self._tasks.discard)

    async def _open_loop(self, kind: str, rate: float, retries: bool) -> None:
        began = time.monotonic()
        requests = []
        for number in range(int((self._end - began) * rate)):
            early = began + number / rate - time.monotonic()
            self._outcome.lateness = max(self._outcome.lateness, -early)
            if early > 0:
                await asyncio.sleep(max(early, 0.005))
            requests.append(asyncio.create_task(self._request(kind, number, retries)))
        await asyncio.sleep(self._end - time.monotonic())
        for request in requests:
            self._tasks.add(request)
            request.add_done_callback(self._tasks.discard)

    async def _closed_loop(self, kind: str, number: int) -> None:
        while time.monotonic() < self._end:
            await self._request(kind, number, retries=False)

    async def _request(self, kind: str, number: int, retries: bool) -> None:
        user = self._users[number % USERS]
        send = partial(user.send_with_retries, until=self._end) if retries else user.send
        status = await send(self._servers[number % len(self._servers)], REQUESTS[kind]())
        self._outcome.statuses[status] += 1
        self._outcome.backlog = max(time.monotonic() - self._end, 0.0)
        if status == OK and self._half < time.monotonic() <= self._end:
            self._outcome.goodput[kind] += 1 / (self._end - self._half)

    async def _observe(self) -> None:
        before = [process.memory_info().rss for process in self._processes]
        for number in count():
            if (left := self._end - time.monotonic()) <= 0:
                return
            progress(f"{left:.0f} s left")
            server = self._servers[number % len(self._servers)]
            self._start(self._record(server, _write(OTHER_TEAM), into=self._outcome.writes))
            self._start(self._record(server, self._renewal, into=self._outcome.renewals))
            for process, size in zip(self._processes, before, strict=True):
                self._outcome.memory_growth = max(self._outcome.memory_growth, process.memory_info().rss / size)
            await asyncio.sleep(min(BYSTANDER_PAUSE, left))

    async def _record(self, server: Address, request: Request, *, into: list[float]) -> None:
        began = time.monotonic()
        status = await self._bystander.send(server, request)
        into.append(time.monotonic() - began if status == OK else math.inf)

    async def _recover(self) -> None:
        """Until the first round of writes in the flooding namespace that every server serves quickly."""
        while (recovery := time.monotonic() - self._end) < RECOVERY_SECONDS:
            seconds: list[float] = []
            await asyncio.gather(*(self._record(server, _write("default"), into=seconds) for server in self._servers))
            if max(seconds) < NORMAL_SECONDS:
                break
            await asyncio.sleep(0.1)
        self._outcome.recovery = recovery


def _write(namespace: str) -> Request:
    return Request(f"PUT /v1/var/{uuid.uuid4().hex}?namespace={namespace}", b'{"Items": {"key": "value"}}')
