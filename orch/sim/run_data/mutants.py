"""Bugs to inject into the store of run data, to test the checkers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from orch.common.run_data import disk
from orch.common.run_data.bucket import Bucket
from orch.core.run_data import call_blobs, cuts, index_objects, rules, swarm, tracker
from orch.core.run_data.protocol import Stage
from orch.core.state.apply import jobs as apply_jobs
from orch.core.state.apply import named_data as apply_named
from orch.core.state.apply import run_data as apply_stored
from orch.core.state.apply import segments as apply_segments
from orch.core.state.run_data import named_data, stored
from orch.core.state.snapshots import restoring
from orch.core.state.snapshots.undone_exits import UndoneExits
from orch.core.state.workloads import job_history, releases
from orch.core.watchers import history
from orch.core.watchers.calls import CallQueue
from orch.core.watchers.kept_calls import KeptCalls
from orch.model.encoding.codec import pack
from orch.model.run_data.stored import Chunk
from orch.model.runs.calls import LogEntry
from orch.server.history import keeper
from orch.server.history.long_logs import Stored
from orch.server.run_data import copies
from orch.server.run_data.call_arguments import CallArguments
from orch.server.run_data.durability import Durability
from orch.server.run_data.index import ChunkIndex
from orch.server.run_data.index_repair import IndexRepair
from orch.server.run_data.scrubs import Scrubs
from orch.server.run_data.store import RunDataStore
from orch.server.run_data.sweeps import Sweeps
from orch.sim.planted import Mutant, altered, always, called_with, first, instead, then


async def _skip(*_: object) -> None:
    """Replaces a step that returns nothing."""


async def _count_none(*_: object) -> int:
    return 0


async def _claim_whole(*_: object, **__: object) -> Stored:
    return Stored.WHOLE


def _with_first(**fields: Any) -> Callable[[Any], Any]:
    """These fields of the function's first argument are replaced."""
    return lambda original: lambda first, *args, **kwargs: original(replace(first, **fields), *args, **kwargs)


def _deleting(read: Callable[..., bytes]) -> Callable[..., bytes]:
    def read_or_delete(self: copies.Copies, objects: disk.Objects, chunk: Chunk) -> bytes:
        if not (data := read(self, objects, chunk)):
            objects.delete(chunk.name)
        return data

    return read_or_delete


def _asking_all(self: swarm.Swarm, digest: bytes, now: float) -> list[swarm.Ask]:
    return [swarm.Ask(peer) for peer in self._usable(now) if peer.node_id != self._node_id]


def _reopen(kept: KeptCalls, *_: object, **__: object) -> None:
    kept.is_closed = False


def _whole(name: str, entry: LogEntry) -> dict[str, bytes]:
    return {name: pack(entry)}


def _deciding_again(decide: Callable[..., Any]) -> Callable[..., Any]:
    def with_every_outcome(self: CallQueue, request: Any, *args: Any) -> Any:
        entry = decide(self, request, *args)
        return entry and replace(entry, outcomes=request.outcomes)

    return with_every_outcome


RUN_DATA_MUTANTS: Final = (
    Mutant("one copy counts as a quorum", rules, "is_quorum", instead(lambda servers, _: bool(servers))),
    Mutant("a commit does not check the copies", Durability, "count_absent", instead(_count_none)),
    Mutant("a membership change does not wait for copies", rules, "groups_after", always(())),
    Mutant("copies are not verified", copies, "_matches", always(True)),
    Mutant("a bad read deletes the copy", copies.Copies, "_read_verified", _deleting),
    Mutant("writes are not verified", disk, "_has_content", altered(lambda _: True)),
    Mutant("missing copies are not repaired", Scrubs, "_lacking", altered(lambda _: [])),
    Mutant("a missing mount passes for an empty store", Bucket, "_check_marker", always(None)),
    Mutant("objects stay in the bucket", Sweeps, "_delete", instead(_skip)),
    Mutant("a reader gets a stale state", RunDataStore, "catch_up", instead(_skip)),
    Mutant("a lost attempt may still commit", rules, "writer_index", called_with(is_generation=False)),
    Mutant("a generation counts before all ranks have committed", stored, "is_complete", always(True)),
    Mutant("a cut has no barriers", cuts, "_progress", altered(lambda order: replace(order, stage=Stage.CONFIRMED))),
    Mutant("history counts as live data", apply_stored, "_count", _with_first(is_history=False)),
    Mutant("garbage collection drops the newest generation", stored, "lasting_records", always([])),
    Mutant("failures displace a good generation", apply_stored, "kept", altered(lambda staying: staying[:1])),
    Mutant("the records of a purged job stay", apply_stored, "_end_job", always(None)),
    Mutant("a restore drops newer run data", restoring, "carry_over", always(None)),
    Mutant("ranks that start again count as exited", apply_stored, "undone_exits", always(UndoneExits([], []))),
    Mutant("a version in use is deleted", named_data, "users_of", always({})),
    Mutant("a submission is not checked in the log", apply_named, "_register", always(None)),
    Mutant("a job succeeds without publishing", apply_named, "_publish", always("")),
    Mutant("a failed job publishes", apply_named, "failure_of", always("")),
    Mutant("a restore frees the numbers of versions", restoring, "keep_numbers", always(None)),
    Mutant("a missing release is registered", apply_jobs, "check_release", always(None)),
    Mutant("a job does not own its releases", apply_stored, "_follow_releases", always(None)),
    Mutant("a launch gets no upload", apply_stored, "_give_launch_its_upload", always(None)),
    Mutant("a waiting launch does not keep its release", releases, "_launched_releases", always(set())),
    Mutant("a peer that sends other content is asked again", swarm.Swarm, "shun", always(False)),
    Mutant("each node ranks its peers in another order", swarm.Swarm, "_asks", instead(_asking_all)),
    Mutant("one ticket opens every node", tracker.Tracker, "_secret_of", always(b"secret")),
    Mutant("a restore drops newer segments", apply_segments, "carry_segments", always(None)),
    Mutant("twins are not merged", IndexRepair, "_replace", instead(_skip)),
    Mutant("a server trusts an incomplete index", ChunkIndex, "_not_among", always([])),
    Mutant("a lost index object is not rebuilt", index_objects, "addresses_in", always({})),
    Mutant("pins do not delay a deletion", rules, "expiry", _with_first(pin_clock=None)),
    Mutant("a closed call log takes a call", KeptCalls, "decide_submission", first(_reopen)),
    Mutant("a call log forgets its keys", KeptCalls, "seconds_left", then(lambda kept, *_, **__: kept.by_key.clear())),
    Mutant("a call log takes a second outcome", CallQueue, "decide", _deciding_again),
    Mutant("the arguments of finished calls stay", CallArguments, "free", always(None)),
    Mutant("the arguments of open calls are deleted", KeptCalls, "finished", instead(lambda kept, _: kept.submissions)),
    Mutant("a call log's entries are stored whole", call_blobs, "split", instead(_whole)),
    Mutant("a limit evicts a run before its date", history, "date_of", always(0)),
    Mutant("a run is collected before history has its logs", job_history, "awaits_logs", always(False)),
    Mutant("the start of a long log is not stored", keeper, "store_long_log", instead(_claim_whole)),
    Mutant("history evicts nothing", keeper.HistoryKeeper, "trim", instead(_skip)),
)
