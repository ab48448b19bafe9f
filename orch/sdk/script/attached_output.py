"""The output of an attached run, which continues after an outage of the servers or of the node's agent."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from threading import Event
from typing import TYPE_CHECKING, Final

from orch.model.errors import NotFound, OrchError, SystemFailure
from orch.model.run_data.names import LOST_OUTPUT_KEY
from orch.sdk.client import api
from orch.sdk.client.log_position import LogPosition
from orch.sdk.client.logs import log_frames
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.logs import Source, follow_logs
from orch.sdk.launch.retries import NO_DEADLINE, PAUSE_SECONDS, patiently

if TYPE_CHECKING:
    from orch.model.responses import AllocationListStub

START_WAIT: Final = "200ms"


@dataclass(frozen=True)
class AttachedOutput:
    """Retries until `over` is set, and then once more. `on_pause` gets the reason for each retry.

    `on_gap` gets a description of each part of the output that cannot be delivered.
    """

    job: JobHandle
    over: Event
    on_pause: Callable[[OrchError], None]
    on_gap: Callable[[str], None]

    def chunks(self, kind: str, *, skips_rank_0: bool = False) -> Iterator[bytes]:
        """The `stdout` or `stderr` of all tasks, as in `JobHandle.output`."""

        def read(source: Source) -> Iterator[bytes]:
            if not (skips_rank_0 and any(alloc["ID"] == source[0] for alloc in self.of_rank_0())):
                yield from self.read(source, kind)

        self.await_start()
        yield from follow_logs(lambda: self._retry(lambda: self.job._sources("")), read, self.over)
        with suppress(SystemFailure):  # the output has ended in order
            self._check_disks()

    def of_rank_0(self) -> list[AllocationListStub]:
        """The first allocation of the run and its replacements, oldest first."""
        return [alloc for alloc in reversed(self._retry(self.job._allocations)) if alloc["Name"].endswith("[0]")]

    def await_start(self) -> None:
        """A blocking query learns of the first task at once. `follow_logs` only polls, but it handles every error."""
        request = api.get_job_allocations(self.job.id, namespace=self.job.namespace or None)
        index = 0
        with suppress(OrchError):
            while self.job.home is None and not self.over.is_set():
                allocs, meta = request.exchange(self.job.client, index=index, wait=START_WAIT)
                states = (state for alloc in allocs for state in (alloc["TaskStates"] or {}).values())
                if any(state["StartedAt"] for state in states):
                    return
                index = meta.index

    def read(self, source: Source, kind: str) -> Iterator[bytes]:
        """One log, from its start to its end."""
        alloc_id, task = source
        position = LogPosition(self.on_gap)
        status = "running"
        while status != "lost":
            is_last_try = self.over.is_set() or status in ("complete", "failed")
            try:
                for chunk in position.new_bytes(log_frames(self.job.client, alloc_id, task, kind, follow=True)):
                    is_last_try = False  # a slow reader may be far behind the end of the run
                    yield chunk
                return
            except (SystemFailure, NotFound) as error:  # a node whose agent is restarting is not found
                if is_last_try:
                    raise
                self._pause(error)
            statuses = {alloc["ID"]: alloc["ClientStatus"] for alloc in self._retry(self.job._allocations)}
            status = statuses.get(alloc_id, "lost")
            if status == "unknown" and self.over.is_set():  # an error would cut off the replacement's output
                return

    def _check_disks(self) -> None:
        """A task whose node cannot write its logs continues, and gets an event at its exit."""
        states = (state for alloc in self.job._allocations() for state in (alloc["TaskStates"] or {}).values())
        for event in (event for state in states for event in state["Events"] or ()):
            if size := (event["Details"] or {}).get(LOST_OUTPUT_KEY):
                self.on_gap(f"the node could not write {size} bytes of the task's output to its disk")

    def _retry[T](self, request: Callable[[], T]) -> T:
        return patiently(request, NO_DEADLINE, over=self.over, on_pause=self.on_pause)

    def _pause(self, error: OrchError) -> None:
        self.on_pause(error)
        self.over.wait(PAUSE_SECONDS)
