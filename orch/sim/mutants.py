"""Raft bugs to inject, to test the simulator's checkers.

Each mutant patches the real code for the duration of a `with` block. Labels in brackets (R1 to R33) number bugs that
are known from other Raft implementations; tests use the same labels.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from orch.core.raft import leader, member, quorum
from orch.core.raft.config import StorageState
from orch.core.raft.following import plan_update
from orch.core.raft.leader import Leadership
from orch.core.raft.log import RaftLog
from orch.core.raft.member import Member
from orch.core.raft.messages import NOBODY, ConfState, Entry, HardState, Message, MessageKind, Ready, Snapshot
from orch.core.raft.progress import Pipeline, Progress
from orch.core.raft.quorum import joint_commit, majority_commit, majority_vote
from orch.core.raft.reads import ReadRounds, WaitingRead
from orch.server.consensus.lost_entries import LostEntries
from orch.sim.disk import Disk
from orch.sim.faults import Nemesis
from orch.sim.planted import Mutant, always, first, instead, then
from orch.sim.server import Server

# Elections.


def _forget_vote(self: Member, message: Message) -> None:
    self.vote = NOBODY


def _half_is_enough(voters: tuple[int, ...], votes: Mapping[int, bool]) -> quorum.Vote:
    granted = sum(votes.get(voter) is True for voter in voters)
    return quorum.Vote.WON if granted >= (len(voters) + 1) // 2 else majority_vote(voters, votes)


def _count_any_grant(self: Member, message: Message) -> None:
    self._votes.setdefault(message.sender, not message.reject)


def _accept_old_term(original: Callable[[Member, Message], bool]) -> Callable[[Member, Message], bool]:
    return lambda self, message: message.term < self.term or original(self, message)


def _cut_log_when_deposed(self: Member, term: int, leader: int) -> None:
    if self.leadership is not None:
        del self.log._entries[self.log.commit - self.log.base :]
        self.log.last = self.log.commit
        self.log.saved = self.log.saving = min(self.log.saved, self.log.last)


# Replication and commit.


def _commit_by_counting(self: Leadership) -> bool:
    saved = {server: progress.match for server, progress in self._progress.items()}
    return self._log.commit_to(joint_commit(self._conf, saved))


def _count_upper_half(voters: tuple[int, ...], saved: Mapping[int, int]) -> int:
    return sorted(saved.get(voter, 0) for voter in voters)[len(voters) // 2] if voters else quorum.UNBOUNDED


def _count_learners(conf: ConfState, saved: Mapping[int, int]) -> int:
    return majority_commit((*conf.voters, *conf.learners), saved)


def _count_unsaved(self: Leadership, proposals: Sequence[object]) -> None:
    if own := self._progress.get(self._id):
        own.match = self._log.last


def _trust_commit(self: Member, message: Message) -> None:
    if self.log.last >= message.index:
        self.log.commit_to(min(message.commit, self.log.last))


def _match_unknown(self: RaftLog, index: int, term: int) -> bool:
    return self.term(index) in (None, term)


def _cut_on_every_append(self: RaftLog, entries: Sequence[Entry]) -> tuple[Entry, ...]:
    return tuple(entry for entry in entries if entry.index > self.commit)


def _keep_conflicts(self: RaftLog, entries: Sequence[Entry]) -> tuple[Entry, ...]:
    return tuple(entry for entry in entries if entry.index > self.last)


def _send_whole_commit(original: Callable[..., None]) -> Callable[..., None]:
    def mutated(self: Leadership, kind: MessageKind, to: int, **fields: Any) -> None:
        if kind is MessageKind.HEARTBEAT:
            fields["commit"] = self._log.commit
        original(self, kind, to, **fields)

    return mutated


def _send_what_is_gone(self: Leadership, server: int, progress: Progress) -> None:
    self._log.take(progress.next, self._log.last, 1)


def _free_only_count(self: Pipeline, index: int) -> None:
    self.acknowledged_bytes = 0


def _never_step_back(self: Progress, rejected: int, hint: int) -> bool:
    self.heartbeat_answered()
    return True


# Snapshots and compaction.


def _want_any_newer(log: RaftLog, message: Message) -> object:
    is_newer = message.snapshot is not None and message.snapshot.meta.index > log.commit
    return message.snapshot if is_newer else plan_update(log, message)


def _keep_tail(original: Callable[[RaftLog, Snapshot], None]) -> Callable[[RaftLog, Snapshot], None]:
    def mutated(self: RaftLog, snapshot: Snapshot) -> None:
        tail = [entry for entry in self._entries if entry.index > snapshot.meta.index]
        original(self, snapshot)
        if tail and tail[0].index == snapshot.meta.index + 1:
            self.append(tail)

    return mutated


def _forget_commit(self: RaftLog, state: StorageState, **_: int) -> None:
    self.commit = max(state.hard_state.commit, 1)


def _forget_newer_snapshot(self: RaftLog, index: int) -> None:
    self.received = None


def _snapshot_old_members(self: Server) -> None:
    voters = tuple(range(1, self._options.servers + 1))
    self.core.member.conf = ConfState(voters=voters)


# Membership.


def _allow_early_change(self: Leadership, *_: object, **__: object) -> None:
    self._last_conf_change = 0


def _stay_joint(self: Leadership, entries: Sequence[Entry]) -> None:
    self._last_conf_change = 2**62


def _never_free_space(self: Leadership, entries: Sequence[Entry]) -> None:
    self._uncommitted_bytes += sum(len(entry.data) for entry in entries)


def _return_wiped(self: Nemesis) -> None:
    for server in sorted(self._lost):
        self._lost.discard(server)
        self._world.add_server(server)


# Reads.


def _read_at_once(self: Leadership, request: Message) -> None:
    self._serve_read(request, self._log.commit)


def _wait_for_old_round(self: ReadRounds, request: Message, index: int) -> None:
    self._waiting.append(WaitingRead(request, index, max(self._round, 1)))  # the first read starts a round


# Disk.


def _save_no_vote(self: Disk, ready: Ready) -> None:
    self._unsynced = [
        HardState(record.term, NOBODY, record.commit) if isinstance(record, HardState) else record
        for record in self._unsynced
    ]


def _respond_before_saving(self: Server, ready: Ready) -> None:
    self._send(ready.messages)


def _lose_last_saved(self: Disk, rng: object) -> None:
    if self.entries:
        self.entries.pop()


def _ignore_failed_sync(self: Disk) -> None:
    if len(self._unsynced) % 5 == 4:
        self._unsynced.clear()


def _write_commit_first(self: Disk, ready: Ready) -> None:
    self._unsynced.sort(key=lambda record: not isinstance(record, HardState))


def _admit_vote_requests(original: Callable[..., bool]) -> Callable[..., bool]:
    return lambda self, message: original(self, message) or message.kind in (MessageKind.VOTE, MessageKind.PRE_VOTE)


MUTANTS: tuple[Mutant, ...] = (
    Mutant("commits old terms by counting (R1)", Leadership, "advance_commit", instead(_commit_by_counting)),
    Mutant("deposed leader cuts its log (R2)", Member, "_become_follower", first(_cut_log_when_deposed)),
    Mutant("appends behind an unknown entry (R3)", RaftLog, "matches", instead(_match_unknown)),
    Mutant("commits what it did not compare (R4)", Member, "_update_log", then(_trust_commit)),
    Mutant("snapshot cuts a longer log (R5)", member, "plan_update", instead(_want_any_newer)),
    Mutant("snapshot keeps a conflicting tail (R5)", RaftLog, "install", _keep_tail),
    Mutant("restart loses the snapshot's commit index (R6)", RaftLog, "__init__", then(_forget_commit)),
    Mutant("failed snapshot blocks for ever (R7)", Progress, "snapshot_ended", always(None)),
    Mutant("second snapshot is dropped (R8)", RaftLog, "installed", first(_forget_newer_snapshot)),
    Mutant("reads compacted entries (R9)", Leadership, "_send_snapshot", instead(_send_what_is_gone)),
    Mutant("wiped server comes back and votes (R10, R26)", Nemesis, "_replace", then(_return_wiped)),
    Mutant("vote is not saved (R11)", Disk, "write", then(_save_no_vote)),
    Mutant("replies before persisting (R11)", Server, "_begin_save", first(_respond_before_saving)),
    Mutant("reads without a quorum check (R12)", Leadership, "_prove_read", instead(_read_at_once)),
    Mutant("old heartbeat replies confirm new reads (R12)", ReadRounds, "wait", instead(_wait_for_old_round)),
    Mutant("old terms get no reply (R14)", Member, "_respond_to_old_term", always(None)),
    Mutant("pre-votes count as votes (R14)", Member, "_on_vote_reply", first(_count_any_grant)),
    Mutant("learners count (R15)", leader, "joint_commit", instead(_count_learners)),
    Mutant("membership changes before own entry (R16)", Leadership, "__init__", then(_allow_early_change)),
    Mutant("campaigns with old members (R17)", RaftLog, "has_unapplied_conf_change", always(False)),
    Mutant("membership changes overlap (R18)", Leadership, "conf_change_problem", always(None)),
    Mutant("joint membership is never left (R18)", Leadership, "on_applied", first(_stay_joint)),
    Mutant("bytes in flight leak (R22)", Pipeline, "acknowledge", then(_free_only_count)),
    Mutant("failed sync is ignored (R23)", Disk, "sync", first(_ignore_failed_sync)),
    Mutant("restart cuts a saved entry (R24)", Disk, "crash", then(_lose_last_saved)),
    Mutant("snapshot names old members (R29)", Server, "_take_snapshot", first(_snapshot_old_members)),
    Mutant("election timeouts never back off", member, "MAX_BACKOFF", lambda _: 1),
    Mutant("votes twice", Member, "_on_vote_request", first(_forget_vote)),
    Mutant("votes for a shorter log", RaftLog, "is_covered_by", always(True)),
    Mutant("half of the votes win", quorum, "majority_vote", instead(_half_is_enough)),
    Mutant("half of the replicas commit", quorum, "majority_commit", instead(_count_upper_half)),
    Mutant(
        "joint commits ignore outgoing voters",
        leader,
        "joint_commit",
        instead(lambda conf, saved: majority_commit(conf.voters, saved)),
    ),
    Mutant(
        "joint elections ignore outgoing voters",
        member,
        "joint_vote",
        instead(lambda conf, votes: majority_vote(conf.voters, votes)),
    ),
    Mutant("leader counts itself before saving", Leadership, "append", then(_count_unsaved)),
    Mutant("late append cuts the log", RaftLog, "lacking", instead(_cut_on_every_append)),
    Mutant("conflicting entries stay", RaftLog, "lacking", instead(_keep_conflicts)),
    Mutant("heartbeat commits what is not there", Leadership, "_send", _send_whole_commit),
    Mutant("messages of old terms are taken", Member, "_accept_term", _accept_old_term),
    Mutant("rejected append is repeated forever", Progress, "rejected", instead(_never_step_back)),
    Mutant("uncommitted size is never reduced", Leadership, "on_applied", then(_never_free_space)),
    Mutant("commit index is saved before its entries", Disk, "write", then(_write_commit_first)),
    Mutant("truncated log goes unnoticed", LostEntries, "admits", always(True)),
    Mutant("server with a truncated log votes", LostEntries, "admits", _admit_vote_requests),
)
