"""Turns the recorded calls of a real host into the calls of any number of other hosts."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from ray.core.generated import gcs_service_pb2 as messages

from benchmarks.hosts.raylets_rig import REAL_HOST
from benchmarks.hosts.raylets_trace import POLL, SUBSCRIBE, SYNC, Call

JOB_BYTES: Final = 4
LOG: Final = "GcsPublish"
EXITS: Final = ("ReportWorkerFailure", "MarkJobFinished")
WRITES: Final = ("RegisterNode", "GetNextJobID", "AddJob", "AddWorkerInfo", "RegisterActor", "CreateActor", *EXITS)
"""The calls that leave a host's node, job, worker and actor records in the GCS."""


class Step(NamedTuple):
    """A recorded call, and the real host's identifiers in its request."""

    call: Call
    identifiers: tuple[bytes, ...]


def subscriber_of(call: Call) -> bytes:
    """The subscriber that sends a poll or a subscription; empty for any other call."""
    kinds = {POLL: messages.GcsSubscriberPollRequest, SUBSCRIBE: messages.GcsSubscriberCommandBatchRequest}
    return bytes(kinds[call.method].FromString(call.request).subscriber_id) if call.method in kinds else b""


def _job_forms(job: bytes) -> tuple[bytes, bytes]:
    """A job's ID as a field and as part of a key. The ID alone is too short to be found safely."""
    return bytes([JOB_BYTES]) + job, b":%s:" % job.hex().encode()


@final
class Script:
    """The calls of a real host's start. Make the script while the host's open polls are those that stay."""

    def __init__(self, calls: Sequence[Call]) -> None:
        def requests(method: str) -> list[bytes]:
            return [call.request for call in calls if call.method == method]

        self.node = messages.RegisterNodeRequest.FromString(requests("RegisterNode")[0]).node_info
        self._jobs = [messages.AddJobRequest.FromString(request).data.job_id for request in requests("AddJob")]
        tasks = (messages.RegisterActorRequest.FromString(request).task_spec for request in requests("RegisterActor"))
        self._actors = [task.actor_creation_task_spec.actor_id for task in tasks]
        workers = [
            messages.AddWorkerInfoRequest.FromString(request).worker_data for request in requests("AddWorkerInfo")
        ]
        self._processes = {worker.worker_address.worker_id for worker in workers} | {self.node.node_id}
        self._processes |= set(filter(None, map(subscriber_of, calls)))
        self.worker = next((worker for worker in workers if worker.worker_type == 0), None)
        """The record of a worker that is no driver."""
        self.resident_peers = {call.peer for call in calls if call.is_open and call.method in (POLL, SYNC)}
        self.publishes = any(call.sent for call in calls if call.method == SYNC)
        self.metadata = next(call.metadata for call in calls if call.method == "RegisterNode")
        self._known = [*self._actors, *(form for job in self._jobs for form in _job_forms(job))]
        self._known = [*self.new_identifiers(REAL_HOST), *self._known]
        first_polls = {subscriber_of(call): call for call in reversed(calls) if call.method == POLL}
        self.start = self.steps([c for c in calls if c.method != POLL or c is first_polls[subscriber_of(c)]])
        self.writes = [step for step in self.start if step.call.method in WRITES]
        residents = {subscriber_of(call) for call in calls if call.is_open and call.method == POLL}
        self.listening = [
            step for step in self.start if step.call.method == SYNC or subscriber_of(step.call) in residents
        ]

    def steps(self, calls: Sequence[Call]) -> list[Step]:
        """Prepare calls of the real host for their replay."""
        return [Step(call, tuple(known for known in self._known if known in call.request)) for call in calls]

    def cycle(self, calls: Sequence[Call]) -> list[Step]:
        """The periodic calls among those of the idle host."""
        return self.steps([call for call in calls if call.method not in (POLL, SUBSCRIBE, SYNC, LOG, *EXITS)])

    def new_identifiers(self, name: str) -> dict[bytes, bytes]:
        """What a new host has in place of the real host's name, node ID and process IDs."""
        new = {old: os.urandom(len(old)) for old in self._processes}
        node_id = self.node.node_id
        return new | {node_id.hex().encode(): new[node_id].hex().encode(), REAL_HOST.encode(): name.encode()}

    def job_identifiers(self, position: int, response: bytes) -> dict[bytes, bytes]:
        """The IDs of a host's job and of its actors, from the response to its `GetNextJobID` at this position."""
        old = self._jobs[position]
        new = messages.GetNextJobIDReply.FromString(response).job_id.to_bytes(JOB_BYTES, "little")
        actors = {actor: os.urandom(len(actor) - JOB_BYTES) + new for actor in self._actors if actor.endswith(old)}
        return actors | dict(zip(_job_forms(old), _job_forms(new), strict=True))
