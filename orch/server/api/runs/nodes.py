"""The parts of a run's summary that come from its nodes: the end of the log, and the usage."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from orch.common.protocols import to_node
from orch.common.rpc.streams import batches_of
from orch.core.broker.demand import gpus_of
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import history_of_alloc, holds
from orch.core.state.workloads.outcome import job_outcome
from orch.model.allocs.alloc import RUNNING, Allocation
from orch.model.allocs.termination import Reason, reason_of
from orch.model.errors import NotFound, OrchError
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import HISTORY, LogTail
from orch.model.nodes.node import DOWN
from orch.model.runs.summary import LogEnd, Resources
from orch.model.runs.usage import LiveUsage, highest
from orch.server.api.http.node_proxy import ask_host
from orch.server.api.http.node_streams import opened
from orch.server.api.runs.text import lines_of
from orch.server.api.summaries.workload import log_task
from orch.server.server import Server

RESPONSE_SECONDS: Final = 3.0
TAIL_BYTES: Final = 32 << 10
LINES: Final = 10
MAX_ASKED: Final = 32
"""The allocations whose nodes are asked for their present usage."""


def _is_up(server: Server, alloc: Allocation) -> bool:
    node = server.state().node(alloc.node_id)
    return node is not None and node.status != DOWN


def _alloc_for_log(state: Snapshot, job: Job) -> Allocation | None:
    """The allocation that failed the run, or else the lowest rank or worker of the newest that have started."""
    allocs = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
    started = [alloc for alloc in allocs if any(task.started_at for task in alloc.task_states.values())]
    culprits = [failure.id for failure in job_outcome(state, job).failures[:1]]
    return max(
        started,
        key=lambda alloc: (alloc.id in culprits, not alloc.is_terminal, alloc.create_index, -alloc.index),
        default=None,
    )


async def _tail(server: Server, alloc: Allocation, task: str, kind: str) -> bytes:
    """From the node, or else from history. Raises: OrchError."""
    wanted = to_node.LogsRequest(
        alloc_id=alloc.id, task=task, kind=kind, offset=TAIL_BYTES, origin="end", follow=False, plain=True
    )
    wanted["with_spool"] = bool(server.state().table_index(HISTORY))
    if server.state().alloc(alloc.id) is not None and _is_up(server, alloc):
        with suppress(OrchError, TimeoutError):
            async with (
                asyncio.timeout(RESPONSE_SECONDS),
                opened(server, alloc.node_id, to_node.OPEN_LOGS, wanted) as stream,
            ):
                return b"".join([part async for batch in batches_of(stream) for part in batch])[-TAIL_BYTES:]
    row = history_of_alloc(server.state(), alloc.id)
    pieces = [piece for piece in (row.logs if row else ()) if holds(piece, alloc.id)]
    tails = None
    if row is not None and pieces:
        tails = await server.history.read(row, pieces[-1], list[LogTail]) if pieces[-1].name else []
    if tails is None:
        raise NotFound(f"neither node {alloc.node_name} nor the servers have it now")
    own = (tail.data for tail in tails if (tail.alloc_id, tail.task, tail.kind) == (alloc.id, task, kind))
    return next(own, b"")[-TAIL_BYTES:]


async def log_end(server: Server, state: Callable[[], Snapshot], job: Job) -> LogEnd | None:
    """None before a task has started. Raises: OrchError."""
    alloc = _alloc_for_log(state(), job)
    if alloc is None:
        return None
    task = log_task(state(), alloc)
    stdout, stderr = await asyncio.gather(*(_tail(server, alloc, task, kind) for kind in ("stdout", "stderr")))
    has_failed = reason_of(alloc) is Reason.EXIT_CODE and task in alloc.task_states
    return LogEnd(
        alloc_id=alloc.id,
        alloc_name=alloc.name.removeprefix(f"{job.id}."),
        task=task,
        stdout=tuple(lines_of(stdout)[-LINES:]),
        stderr=tuple(lines_of(stderr)[-LINES:]),
        exception=alloc.task_states[task].exception if has_failed else "",
    )


async def _live_usages(server: Server, running: Sequence[Allocation]) -> list[LiveUsage]:
    async def ask(alloc: Allocation) -> LiveUsage | None:
        with suppress(OrchError, TimeoutError):
            async with asyncio.timeout(RESPONSE_SECONDS):
                return await ask_host(server, alloc.node_id, to_node.RUN_USAGE, to_node.OfAlloc(alloc_id=alloc.id))
        return None

    responses = await asyncio.gather(*(ask(alloc) for alloc in running[:MAX_ASKED] if _is_up(server, alloc)))
    return [usage for usage in responses if usage is not None]


async def resources_of(server: Server, state: Callable[[], Snapshot], job: Job) -> Resources:
    """A node that does not respond contributes only the peak that it has reported."""
    allocs = state().allocs_by_job(job.namespace, job.id, any_create_index=False)
    live = await _live_usages(server, [alloc for alloc in allocs if alloc.client_status == RUNNING])
    reported = [task.peak for alloc in allocs for task in alloc.task_states.values()]
    group = job.task_groups[0]
    memory_mb = sum(task.resources.memory_mb or 0 for task in group.tasks if task.resources)
    gpus = sum(map(gpus_of, group.tasks))
    is_gpu_shared = False
    newest = max(allocs, key=lambda alloc: alloc.create_index, default=None)
    if newest is not None and newest.allocated_resources is not None:
        given = newest.allocated_resources.tasks.values()
        cards = [device for task in given for device in task.devices if device.type == "gpu"]
        memory_mb = sum(task.memory.memory_mb for task in given)
        gpus = gpus or sum(len(device.device_ids) for device in cards)
        is_gpu_shared = any(device.memory_mb for device in cards)
    return Resources(
        alloc_count=min(group.count, len(allocs) or group.count),
        memory_mb=memory_mb,
        gpus=gpus,
        now=highest(usage.now for usage in live),
        peak=highest([*reported, *(usage.peak for usage in live)]),
        is_gpu_shared=is_gpu_shared,
        is_out_of_memory=any(reason_of(alloc) is Reason.OOM for alloc in allocs),
    )
