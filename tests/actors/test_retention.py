"""After garbage collection, only bounded histories refer to dispatched jobs, their evaluations and allocations."""

from __future__ import annotations

import asyncio
import gc
import logging
import re
import sqlite3
import sys
from collections import deque
from contextlib import closing
from pathlib import Path
from types import ModuleType

import pytest

from orch.core.raft.log import RaftLog
from orch.core.scheduling.eval_cache import CachedEval
from orch.core.state.rows.changes import ChangeLog
from orch.core.state.rows.holding import KeyLog
from orch.model.command_base import IdempotencyRecord
from orch.sdk.client.sync_client import Client
from orch.server.api.routes.event_stream import Hub
from orch.server.leader.node_rpc import _Caller
from tests.support.cluster import LocalCluster, local_cluster, until

BOUNDED = (CachedEval, RaftLog, ChangeLog, KeyLog, Hub, IdempotencyRecord, _Caller)
"""Caches and histories with a fixed limit."""
FOREIGN = (ModuleType, type, logging.Logger, asyncio.AbstractEventLoop)
TASK = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}, "Resources": {"CPU": 10, "MemoryMB": 16}}
JOB = {"ID": "work", "Type": "batch", "ParameterizedJob": {}, "TaskGroups": [{"Name": "g", "Tasks": [TASK]}]}


def holders(cluster: LocalCluster, ids: set[str]) -> set[str]:
    """The classes and modules of orch that still refer to any of these IDs."""
    pattern = re.compile("|".join(map(re.escape, ids)))
    modules = [(name, vars(module)) for name, module in list(sys.modules.items()) if name.startswith("orch.")]
    queue: deque[tuple[str, object]] = deque([("cluster", cluster)])
    queue += ((name, value) for name, names in modules for key, value in names.items() if not key.startswith("__"))
    seen: dict[int, object] = {}
    found = set()
    while queue:
        owner, item = queue.popleft()
        kind = type(item)
        if id(item) in seen or issubclass(kind, BOUNDED + FOREIGN) or (kind is dict and "__builtins__" in item):
            continue
        seen[id(item)] = item
        if kind is str and pattern.search(item):
            found.add(owner)
        if kind.__module__.startswith("orch.") and not kind.__module__.startswith("orch.model"):
            owner = kind.__qualname__
        parts = [*item.copy().items()] if kind is dict else gc.get_referents(item)  # the latter omits string keys
        queue += ((owner, part) for part in parts)
    return found


async def run_cycle(cluster: LocalCluster, client: Client, count: int) -> set[str]:
    """Dispatch jobs, wait until they are complete, and collect them. Returns the IDs of all that they created."""
    replies = [await asyncio.to_thread(client.put, "/v1/job/work/dispatch", {}) for _ in range(count)]
    state, node = cluster.server.state, cluster.nodes["n1"].client
    await until(lambda: sum(job.status == "dead" for job in state().jobs()) == count)
    ids = {reply.data[key] for reply in replies for key in ("DispatchedJobID", "EvalID")}
    ids |= {alloc.id for alloc in state().allocs()}
    await asyncio.to_thread(client.get, "/v1/ui/activity")  # fills the caches of the lists
    assert holders(cluster, ids) >= {"Table"}, "the search finds what is there"
    async with asyncio.timeout(60):
        while len(list(state().jobs())) > 1 or node.runners():
            await asyncio.to_thread(client.put, "/v1/system/gc")
            await asyncio.sleep(0.1)
    return ids


def stored_kinds(database: Path) -> set[str]:
    with closing(sqlite3.connect(database)) as connection:
        return {kind for (kind,) in connection.execute("SELECT DISTINCT kind FROM records")}


@pytest.mark.slow
async def test_garbage_collected_jobs_are_not_retained(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, http=True) as cluster:
        client = Client(cluster.address)
        await asyncio.to_thread(client.put, "/v1/jobs", {"Job": JOB})
        await run_cycle(cluster, client, 1)  # caches by content keep the first job with that content
        ids = await run_cycle(cluster, client, 8)
        await run_cycle(cluster, client, 1)  # replaces the latest command, plan and response, which are kept
        deadline = asyncio.get_running_loop().time() + 60
        while left := holders(cluster, ids):
            assert asyncio.get_running_loop().time() < deadline, f"collected jobs are still held by {left}"
            await asyncio.sleep(0.5)
        await until(lambda: not stored_kinds(tmp_path / "n1" / "node.db") & {"job", "alloc", "run"})
