"""The lines with which `orch run` says whether a run is queued or runs, why it waits, and what devices it has got."""

from __future__ import annotations

import shutil
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from math import ceil
from threading import Event, Thread
from typing import TYPE_CHECKING, Any, Final, final

from orch.cli.command import Call
from orch.model import responses
from orch.model.errors import OrchError, SystemFailure
from orch.model.jobs.state import State
from orch.model.spec.python.run_settings import RunSettings
from orch.model.util.sizes import MHZ_PER_CPU, describe_mib, plural

if TYPE_CHECKING:
    from orch.sdk.jobs.handle import JobHandle

PLACEMENT_SECONDS: Final = 3.0
"""How long a warning waits for the scheduler."""
QUIET_START_SECONDS: Final = 10.0
"""For this long, a log gets no line about the steps through which every run passes."""
POLL_SECONDS: Final = 0.05
WAITING_POLL_SECONDS: Final = 2.0
QUEUE_POLL_SECONDS: Final = 1.0
_OUTAGE: Final = "outage"
_SCHEDULING: Final = "waiting for the scheduler"
_PREPARING: Final = "a node is preparing the run"


def announce(call: Call, job: JobHandle, settings: RunSettings, *, into: ExitStack) -> None:
    """Name the job and say why it waits, until it has started. Name its resources if they depend on its nodes."""
    has_devices = any(map(settings.get, ("gpus", "gpu_memory", "tpus", "fpgas")))
    if job.home is not None:
        _announce_overflow(call, job, has_devices=has_devices, into=into)
        return
    line = _DrawnLine(call, job.id) if call.stderr.isatty() else _LoggedLines(call, job.id)
    has_started = False
    try:
        has_started = _await_start(call, job, line)
    finally:
        line.close(has_started=has_started)
    if has_started:
        call.warn(f"Running as job {job.id} {_placement(job) if has_devices else ''}".rstrip())


def _announce_overflow(call: Call, job: JobHandle, *, has_devices: bool, into: ExitStack) -> None:
    """A run that may go to another region is not awaited. Its devices get a line, at the latest when `into` closes."""
    call.warn(f"Submitted as job {job.id}")
    warn_if_unfit(call, job)
    if has_devices:
        over = Event()
        announcer = Thread(target=_announce_later, args=(call, job, over), daemon=True)
        announcer.start()
        into.callback(announcer.join, PLACEMENT_SECONDS)
        into.callback(over.set)


def warn_if_unfit(call: Call, job: JobHandle) -> None:
    """Say so if the ready nodes could not hold the run even if they were empty."""
    with suppress(OrchError):  # the run is submitted, whatever becomes of this warning
        state = _after_scheduler(job)
        if state["State"] == State.CANNOT_FIT:
            call.warn(_why_unfit(call, job, state))


def _after_scheduler(job: JobHandle) -> responses.JobState:
    """The job's state after a brief wait for the scheduler's first attempt."""
    deadline = time.monotonic() + PLACEMENT_SECONDS
    index = 0
    while True:
        state, index = job._state(index, deadline - time.monotonic())
        if state["Slots"] or state["IsWaiting"] or state["Reason"] or time.monotonic() > deadline:
            return state


@final
class _DrawnLine:
    """The terminal's last line while a run waits. The line stays on the screen unless the run starts."""

    def __init__(self, call: Call, job_id: str) -> None:
        self._call = call
        self._text = f"Queued as job {job_id}"
        self._draw(self._text)

    def is_due(self, reason: str) -> bool:
        return True

    def close(self, *, has_started: bool) -> None:
        if has_started:
            self._erase()
        else:
            self._call.warn()

    def explain(self, reason: str, *, stays: bool = False) -> None:
        """A reason that `stays`, or that is too long to be erased, gets a line of its own."""
        self._erase()
        text = f"{self._text}: {reason}"
        if stays or len(text) >= shutil.get_terminal_size().columns:
            self._call.warn(reason if stays else text)
            text = self._text
        self._draw(text)

    def _erase(self) -> None:
        self._call.stderr.write_raw(b"\r\x1b[K")

    def _draw(self, text: str) -> None:
        self._call.stderr.write(text)
        self._call.stderr.flush()


@final
class _LoggedLines:
    """What `_DrawnLine` says, for a stream that cannot erase: a line for each reason."""

    def __init__(self, call: Call, job_id: str) -> None:
        self._call = call
        self._text = f"Queued as job {job_id}"
        self._quiet_until = time.monotonic() + QUIET_START_SECONDS
        self._has_named_job = False

    def is_due(self, reason: str) -> bool:
        return reason not in (_SCHEDULING, _PREPARING) or time.monotonic() >= self._quiet_until

    def close(self, *, has_started: bool) -> None:
        if not has_started:
            self._name_job()

    def explain(self, reason: str, *, stays: bool = False) -> None:
        """A reason that `stays` is a sentence of its own."""
        if stays:
            self._name_job()
        self._call.warn(reason if stays else f"{self._text}: {reason}")
        self._has_named_job = True

    def _name_job(self) -> None:
        if not self._has_named_job:
            self._call.warn(self._text)
        self._has_named_job = True


def _await_start(call: Call, job: JobHandle, line: _DrawnLine | _LoggedLines) -> bool:
    """Show each new reason for the wait. Returns whether the run has started; if not, waiting is of no use."""
    index, seconds, shown = 0, POLL_SECONDS, ""
    while True:
        try:
            state, index = job._state(index, seconds)
            if state["HasStarted"] or state["Reason"] or state.get("Deadlock"):
                return state["HasStarted"]
            reason = _reason(state)
            if not line.is_due(reason):
                reason = shown
            if reason != shown:
                is_unfit = reason == State.CANNOT_FIT
                line.explain(_why_unfit(call, job, state) if is_unfit else reason, stays=is_unfit)
        except SystemFailure as error:
            reason = _OUTAGE
            if shown != _OUTAGE:
                line.explain(f"Cannot see the queue, and will try again: {error}", stays=True)
            time.sleep(QUEUE_POLL_SECONDS)
        except OrchError:  # the wait for the job reports the error
            return False
        shown, seconds = reason, min(2 * seconds, QUEUE_POLL_SECONDS)


def _reason(state: responses.JobState) -> str:
    """Why the run has not started, or `State.CANNOT_FIT`."""
    if state["State"] == State.CANNOT_FIT:
        return State.CANNOT_FIT
    if state["IsWaiting"]:
        return state["Cause"] or state["Description"] or "waiting for a node"
    return _PREPARING if state["Slots"] else _SCHEDULING


def _why_unfit(call: Call, job: JobHandle, state: responses.JobState) -> str:
    cause = state["Cause"]
    reason = f"it {cause}" if cause.startswith("needs ") else f"`{call.command_for('job status', job.id)}` says why"
    return (
        f"The run cannot fit the cluster: {reason}. "
        f"The run stays queued until suitable nodes join; `{call.command_for('stop', job.id)}` stops it"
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
    return f"{', '.join(parts)} and {describe_mib(task['Memory']['MemoryMB'])} of memory"


def _device(device: Mapping[str, Any]) -> str:
    if device["Type"] == "rdma":
        return "RDMA"
    model = device["Name"] if device["Vendor"] == "nvidia" else f"{device['Vendor']} {device['Name']}"
    if share := device.get("MemoryMB"):
        return f"{describe_mib(share)} of a GPU ({model})"
    return f"{_counted(len(device['DeviceIDs']), device['Type'].upper())} ({model})"


def _counted(count: int, noun: str) -> str:
    return f"{count} {plural(count, noun)}"
