"""The lines with which `orch run` says whether a run is queued or runs, why it waits, and what devices it has got."""

from __future__ import annotations

import shutil
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from math import ceil
from threading import Event, Thread
from typing import TYPE_CHECKING, Any, Final, Self, final

from orch.cli.command import Call
from orch.cli.runs import run_fit
from orch.model import responses
from orch.model.errors import Forbidden, OrchError, SystemFailure
from orch.model.spec.python.run_settings import RunSettings
from orch.model.util.sizes import MHZ_PER_CPU
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.sdk.jobs.handle import JobHandle
    from orch.sdk.jobs.progress import Progress

PLACEMENT_SECONDS: Final = 3.0
"""How long the first line waits for the scheduler."""
POLL_SECONDS: Final = 0.05
WAITING_POLL_SECONDS: Final = 2.0
QUEUE_POLL_SECONDS: Final = 1.0
_NEVER: Final = (None, "0001-01-01T00:00:00Z")
INFEASIBLE: Final = "infeasible"
"""A reason of the queue. Its module imports the job model, which takes longer than a small run."""
_OUTAGE: Final = "outage"
GIB: Final = run_fit.GIB


def announce(call: Call, job: JobHandle, settings: RunSettings, *, into: ExitStack) -> None:
    """Name the job, and its resources if they depend on its nodes. On a terminal, return once the run has started.

    Programs read the job's ID from the first line of a redirected stderr, so that line is the same for a run that
    waits. Such a run gets a further line once it is placed, at the latest when `into` closes.
    """
    line = f"Running as job {job.id}"
    has_devices = any(map(settings.get, ("gpus", "gpu_memory", "tpus", "fpgas")))
    if call.stderr.isatty() and job.home is None:
        with _QueuedLine(call, job.id) as queued_line:
            has_started = _await_start(call, job, queued_line)
            if has_started:
                queued_line.erase()
        if has_started:
            call.warn(f"{line} {_placement(job) if has_devices else ''}".rstrip())
        return
    if not has_devices:
        call.warn(line)
        warn_if_unfit(call, job)
        return
    _await_scheduler(job)
    placement = _placement(job)
    call.warn(f"{line} {placement}".rstrip())
    if not placement:
        warn_if_unfit(call, job)
        over = Event()
        announcer = Thread(target=_announce_later, args=(call, job, over), daemon=True)
        announcer.start()
        into.callback(announcer.join, PLACEMENT_SECONDS)
        into.callback(over.set)


def warn_if_unfit(call: Call, job: JobHandle) -> None:
    """Say so if the ready nodes could not hold the run even if they were empty."""
    with suppress(OrchError):  # the run is submitted, whatever becomes of this warning
        if _await_scheduler(job) and (queued := _queued(job)) and queued["Reason"] == INFEASIBLE:
            call.warn(_why_unfit(call, job))


def _await_scheduler(job: JobHandle) -> bool:
    """Wait briefly for the scheduler's first attempt. Returns whether that attempt has left work unplaced."""
    deadline = time.monotonic() + PLACEMENT_SECONDS
    with suppress(OrchError):
        while True:
            evaluations = job._read(api.get_job_evaluations)
            if all(one["Status"] != "pending" for one in evaluations) or time.monotonic() > deadline:
                return any(one.get("FailedTGAllocs") for one in evaluations)
            time.sleep(POLL_SECONDS)
    return False


@final
class _QueuedLine:
    """The terminal's last line while a run waits. The line stays on the screen unless it is erased."""

    def __init__(self, call: Call, job_id: str) -> None:
        self._call = call
        self._text = f"Queued as job {job_id}"
        self._is_drawn = False

    def __enter__(self) -> Self:
        self._draw(self._text)
        return self

    def __exit__(self, *_: object) -> None:
        if self._is_drawn:
            self._call.warn()

    def explain(self, reason: str, *, stays: bool = False) -> None:
        """A reason that `stays`, or that is too long to be erased, gets a line of its own."""
        self.erase()
        text = f"{self._text}: {reason}"
        if stays or len(text) >= shutil.get_terminal_size().columns:
            self._call.warn(reason if stays else text)
            text = self._text
        self._draw(text)

    def erase(self) -> None:
        self._call.stderr.write_raw(b"\r\x1b[K")
        self._is_drawn = False

    def _draw(self, text: str) -> None:
        self._call.stderr.write(text)
        self._call.stderr.flush()
        self._is_drawn = True


def _await_start(call: Call, job: JobHandle, line: _QueuedLine) -> bool:
    """Show each new reason for the wait. Returns whether the run has started; if not, the run has ended."""
    index, seconds, shown = 0, POLL_SECONDS, ""
    while True:
        try:
            progress, index = job._progress(index, seconds)
            states = [state for alloc in progress.allocs for state in (alloc["TaskStates"] or {}).values()]
            if any(state["State"] == "running" or state["StartedAt"] not in _NEVER for state in states):
                return True
            if progress.job["Status"] == "dead" or progress.job["Stop"]:
                return False
            reason = _reason(job, progress)
            if reason != shown:
                line.explain(_why_unfit(call, job) if reason == INFEASIBLE else reason, stays=reason == INFEASIBLE)
        except SystemFailure as error:
            reason = _OUTAGE
            if shown != _OUTAGE:
                line.explain(f"Cannot see the queue, and will try again: {error}", stays=True)
            time.sleep(QUEUE_POLL_SECONDS)
        except OrchError:  # the wait for the job reports the error
            return False
        shown, seconds = reason, min(2 * seconds, QUEUE_POLL_SECONDS)


def _reason(job: JobHandle, progress: Progress) -> str:
    """Why the run has not started, or `INFEASIBLE`."""
    if not progress.is_waiting:
        return "a node is preparing the run" if progress.newest else "waiting for the scheduler"
    with suppress(Forbidden):
        if queued := _queued(job):
            return INFEASIBLE if queued["Reason"] == INFEASIBLE else queued["Message"]
    return progress.description or "waiting for a node"


def _queued(job: JobHandle) -> responses.QueuedJob | None:
    rows = api.get_queue(job=job.id, namespace=job.namespace or None).send(job.client)
    return next((row for row in rows if row["JobID"] == job.id), None)


def _why_unfit(call: Call, job: JobHandle) -> str:
    shortage = ""
    with suppress(Forbidden):
        shortage = run_fit.shortage(job._get(), api.get_nodes(resources=True).send(job.client))
    reason = f"it {shortage}" if shortage else f"`{call.program} job status {job.id}` says why"
    return (
        f"The run cannot fit the cluster: {reason}. "
        f"The run stays queued until suitable nodes join; `{call.program} stop {job.id}` stops it"
    )


def _announce_later(call: Call, job: JobHandle, over: Event) -> None:
    while True:
        is_over = over.wait(WAITING_POLL_SECONDS)
        if placement := _placement(job):
            call.warn(f"Placed {placement}")
        if placement or is_over:
            return


def _placement(job: JobHandle) -> str:
    """Empty until the run has allocations."""
    with suppress(OrchError):  # the wait for the job reports errors
        stubs = job._allocations()
        paths = (f"/v1/allocation/{stub['ID']}" for stub in stubs if stub["DesiredStatus"] == "run")
        return describe([job.client.get(path, namespace=job.namespace).data for path in paths])
    return ""


def describe(allocs: Sequence[Mapping[str, Any]]) -> str:
    """For example `on 2 nodes, each with 8 GPUs (NVIDIA H100), 90 CPUs and 1612 GiB of memory`."""
    sizes = Counter(_resources(task) for alloc in allocs for task in alloc["AllocatedResources"]["Tasks"].values())
    if len(allocs) == 1:
        return f"on {allocs[0]['NodeName']} with {next(iter(sizes))}"
    return ", and ".join(
        f"on {count} nodes, each with {size}" if count > 1 else f"on 1 node with {size}"
        for size, count in sizes.items()
    )


def _resources(task: Mapping[str, Any]) -> str:
    cpus = len(task["Cpu"]["ReservedCores"] or ()) or ceil(task["Cpu"]["CpuShares"] / MHZ_PER_CPU)
    parts = [*map(_device, task["Devices"] or ()), _counted(cpus, "CPU")]
    return f"{', '.join(parts)} and {run_fit.size(task['Memory']['MemoryMB'])} of memory"


def _device(device: Mapping[str, Any]) -> str:
    if device["Type"] == "rdma":
        return "RDMA"
    model = device["Name"] if device["Vendor"] == "nvidia" else f"{device['Vendor']} {device['Name']}"
    if share := device.get("MemoryMB"):
        return f"{run_fit.size(share)} of a GPU ({model})"
    return f"{_counted(len(device['DeviceIDs']), device['Type'].upper())} ({model})"


def _counted(count: int, noun: str) -> str:
    return f"{count} {run_fit.plural(count, noun)}"
