"""Raft safety invariants, checked after every event.

The checkers see all servers and their disks, and keep the whole history. Most bugs are therefore caught when they do
harm, not when a client happens to notice.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from zlib import crc32

from orch.core.raft.core import RaftCore
from orch.core.raft.membership import all_voters
from orch.core.raft.messages import ConfState, Entry, EntryKind, HardState, Message, MessageKind, Role
from orch.sim.disk import Disk


class Violation(Exception):
    """An invariant was violated."""

    def __init__(self, rule: str, detail: str) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule


def _is_quorum(conf: ConfState, servers: Iterable[int]) -> bool:
    """Computed independently, so that the checker cannot share a bug in the core's quorum arithmetic."""
    halves = [set(half) for half in (conf.voters, conf.voters_outgoing) if half]
    return all(2 * len(half.intersection(servers)) > len(half) for half in halves)


class Checkers:
    """The history of one run, from an omniscient observer."""

    def __init__(self) -> None:
        self.committed: dict[int, tuple[int, int]] = {}
        """Term and checksum of every entry that any server considered committed."""
        self.last_committed = 0
        self.acknowledged = 0
        """The highest index whose effect a client has observed, through a write or a read."""
        self._commit_term = 0
        """The latest term in which anything was committed."""
        self._leaders: dict[int, int] = {}
        self._votes: dict[tuple[int, int], int] = {}
        self._before: dict[tuple[int, int], tuple[int, int]] = {}
        self._states: dict[int, int] = {}

    def on_write(self, core: RaftCore, entries: Iterable[Entry]) -> None:
        """Log matching: (term, index) determines one entry, and the entry before it."""
        log = core.member.log
        for entry in entries:
            if log.term(entry.index) != entry.term:
                continue  # overwritten before it reached the disk
            fact = (log.term(entry.index - 1) or 0, crc32(entry.data))
            known = self._before.setdefault((entry.term, entry.index), fact)
            if known != fact and known[0] and fact[0]:
                raise Violation("log matching", f"entry {entry.term}/{entry.index} exists twice: {known}, {fact}")

    def on_hard_state(self, server: int, old: HardState, new: HardState) -> None:
        """At most one vote per term, and terms never decrease."""
        if new.term < old.term:
            raise Violation("term", f"server {server} regressed from term {old.term} to {new.term}")
        if new.term == old.term and old.vote and new.vote != old.vote:
            raise Violation("one vote", f"server {server} changed its vote in term {new.term}")

    def on_send(self, message: Message) -> None:
        """At most one vote per term, as seen in messages."""
        if message.kind is MessageKind.VOTE_REPLY and not message.reject:
            known = self._votes.setdefault((message.sender, message.term), message.to)
            if known != message.to:
                raise Violation(
                    "one vote", f"server {message.sender} voted for {known} and {message.to} in {message.term}"
                )

    def on_campaign(self, core: RaftCore) -> None:
        """A candidate's configuration includes every membership change that it knows to be committed.

        A vote request that waited for the disk may belong to a campaign that has since ended.
        """
        if core.member.role not in (Role.PRE_CANDIDATE, Role.CANDIDATE):
            return
        log = core.member.log
        for index in range(max(log.applied, log.base) + 1, log.commit + 1):
            if log.take(index, index, 0)[0].kind is not EntryKind.NORMAL:
                raise Violation(
                    "election", f"server {core.config.id} campaigns without the configuration of entry {index}"
                )

    def on_event(self, core: RaftCore, seen_commit: int, disks: Mapping[int, Disk]) -> None:
        """Check one server after an event; `seen_commit` is its previous commit index."""
        member = core.member
        core.validate()
        if member.log.commit < seen_commit:
            raise Violation("commit", f"server {core.config.id} lowered its commit index from {seen_commit}")
        if member.role is Role.LEADER and self._leaders.get(member.term) != core.config.id:
            self._on_new_leader(core)
        if member.log.commit > seen_commit:
            self._on_commit(core, seen_commit, disks)

    def on_committed(self, server: int, entries: Iterable[Entry], disk: Disk) -> None:
        """A server applies only entries that it has persisted; otherwise a snapshot could get ahead of its log."""
        for entry in entries:
            if not disk.has(entry.index, entry.term):
                raise Violation(
                    "saved before applied", f"server {server} applies {entry.term}/{entry.index} before persisting it"
                )

    def on_apply(self, server: int, index: int, state: int) -> None:
        """State machine safety: every server has the same state at the same index."""
        known = self._states.setdefault(index, state)
        if known != state:
            raise Violation("state agreement", f"server {server} differs from others at {index}")
        if index > self.last_committed:
            raise Violation("state agreement", f"server {server} applied {index}, which is not committed")

    def on_acknowledged(self, index: int) -> None:
        self.acknowledged = max(self.acknowledged, index)

    def on_read(self, server: int, index: int, floor: int) -> None:
        """Linearizable reads: `floor` is the highest index that clients had seen when the read was requested."""
        if index < floor:
            raise Violation(
                "stale read", f"server {server} served a read at index {index}, but {floor} was already observed"
            )
        self.on_acknowledged(index)

    def _on_new_leader(self, core: RaftCore) -> None:
        member = core.member
        known = self._leaders.setdefault(member.term, core.config.id)
        if known != core.config.id:
            raise Violation("one leader", f"servers {known} and {core.config.id} are both leader in term {member.term}")
        voters = [voter for voter in all_voters(member.conf) if self._votes.get((voter, member.term)) == known]
        if not _is_quorum(member.conf, [known, *voters]):
            raise Violation("election", f"server {known} is leader in term {member.term} with the votes of {voters}")
        if member.term < self._commit_term:
            return  # a stale leader, which can no longer commit
        if member.log.last < self.last_committed:
            raise Violation("leader completeness", f"server {core.config.id} lacks {self.last_committed}")
        for index in range(member.log.base + 1, self.last_committed + 1):
            self._check_committed(core, index)

    def _on_commit(self, core: RaftCore, seen: int, disks: Mapping[int, Disk]) -> None:
        log = core.member.log
        for index in range(max(seen, log.base) + 1, log.commit + 1):
            self._check_committed(core, index)
        if log.commit <= self.last_committed:
            return
        self.last_committed = log.commit
        self._commit_term = max(self._commit_term, core.member.term)
        if core.member.role is Role.LEADER:
            term = log.term(log.commit) or 0
            saved = [server for server, disk in disks.items() if disk.has(log.commit, term)]
            if not _is_quorum(core.member.conf, saved):
                raise Violation("durability", f"{term}/{log.commit} is committed, but persisted only by {saved}")
            self._check_irreplaceable(core, term, disks)

    def _check_irreplaceable(self, core: RaftCore, term: int, disks: Mapping[int, Disk]) -> None:
        """No server without the newly committed entry could win an election, whichever servers crash now.

        That is what makes an entry committed. Replication to a quorum alone does not: see Figure 8 of the Raft paper.
        """
        index, conf = core.member.log.commit, core.member.conf
        ends = {voter: disks[voter].end for voter in all_voters(conf)}
        for candidate, end in ends.items():
            if disks[candidate].has(index, term):
                continue
            if _is_quorum(conf, [voter for voter, other in ends.items() if other <= end]):
                raise Violation(
                    "committed entries stay",
                    f"{term}/{index} is committed, but server {candidate} could win without it",
                )

    def _check_committed(self, core: RaftCore, index: int) -> None:
        entry = core.member.log.take(index, index, 0)[0]
        fact = (entry.term, crc32(entry.data))
        known = self.committed.setdefault(index, fact)
        if known != fact:
            raise Violation(
                "committed entries stay",
                f"server {core.config.id} has {fact[0]}/{index}, but {known[0]}/{index} was committed",
            )
