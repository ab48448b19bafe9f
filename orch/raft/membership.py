"""The Raft peer set and its membership changes.

One voter may be added or removed at a time, because every old quorum and every new quorum then overlap. Larger changes
go through a joint configuration, in which the old and the new voters must both agree, and which a second entry leaves.
A voter that is demoted to learner keeps its vote until then (`learners_next`).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from orch.raft.messages import (
    Change,
    ChangeKind,
    ConfChange,
    ConfState,
    Rejection,
    RejectionReason,
    Transition,
)


@dataclass(frozen=True, slots=True)
class Changed:
    """A new membership. `joined` are the servers for which the leader has no progress yet."""

    conf: ConfState
    joined: frozenset[int] = frozenset()


def members(conf: ConfState) -> tuple[int, ...]:
    """All servers that receive the log, ascending."""
    return tuple(sorted({*conf.voters, *conf.voters_outgoing, *conf.learners}))


def all_voters(conf: ConfState) -> tuple[int, ...]:
    """All servers whose vote may count, ascending."""
    if not conf.voters_outgoing:
        return conf.voters
    return tuple(sorted({*conf.voters, *conf.voters_outgoing}))


def is_leave(change: ConfChange) -> bool:
    """Whether `change` leaves the joint configuration."""
    return not change.changes and change.transition is Transition.AUTO


def apply_change(conf: ConfState, change: ConfChange) -> Changed | Rejection:
    """The membership after `change`, using the transition that the change specifies."""
    if is_leave(change):
        return leave_joint(conf)
    if change.transition is not Transition.AUTO or len(change.changes) > 1:
        return enter_joint(conf, change.changes, auto_leave=change.transition is not Transition.JOINT_EXPLICIT)
    return simple(conf, change.changes)


def simple(conf: ConfState, changes: Iterable[Change]) -> Changed | Rejection:
    """Apply changes that add or remove at most one voter, and any number of learners."""
    if conf.voters_outgoing:
        return _reject("a single change must wait until the joint membership is left")
    draft = _Draft(conf)
    draft.apply(changes)
    if not draft.voters:
        return _reject("no voter would remain")
    if len(draft.voters ^ set(conf.voters)) > 1:
        return _reject("a change of several voters needs a joint membership")
    return draft.freeze(auto_leave=False)


def enter_joint(conf: ConfState, changes: Iterable[Change], *, auto_leave: bool) -> Changed | Rejection:
    """Keep the current voters as the outgoing half, and apply `changes` to the incoming half."""
    if conf.voters_outgoing:
        return _reject("a joint membership must be left before the next is entered")
    if not conf.voters:
        return _reject("a joint membership needs an existing voter")
    draft = _Draft(conf)
    draft.outgoing = frozenset(conf.voters)
    draft.apply(changes)
    if not draft.voters:
        return _reject("no voter would remain")
    return draft.freeze(auto_leave=auto_leave)


def leave_joint(conf: ConfState) -> Changed | Rejection:
    """Drop the outgoing half. Its voters that were demoted become learners."""
    if not conf.voters_outgoing:
        return _reject("there is no joint membership to leave")
    learners = tuple(sorted({*conf.learners, *conf.learners_next}))
    return Changed(ConfState(voters=conf.voters, learners=learners))


def describe(conf: ConfState) -> str:
    """The membership as one readable line: `voters=(1 2 3)&&(1) learners=(4) autoleave`."""
    text = f"voters={_ids(conf.voters)}"
    if conf.voters_outgoing:
        text += f"&&{_ids(conf.voters_outgoing)}"
    if conf.learners:
        text += f" learners={_ids(conf.learners)}"
    if conf.learners_next:
        text += f" learners_next={_ids(conf.learners_next)}"
    return text + (" autoleave" if conf.auto_leave else "")


class _Draft:
    """The mutable voter and learner sets while the steps of one change are applied in order."""

    def __init__(self, conf: ConfState) -> None:
        self.voters = set(conf.voters)
        self.learners = set(conf.learners)
        self.learners_next = set(conf.learners_next)
        self.outgoing = frozenset(conf.voters_outgoing)
        self._joined: set[int] = set()

    def apply(self, changes: Iterable[Change]) -> None:
        for change in changes:
            if change.server == 0:
                continue  # an application cancels a step by setting its server to 0
            match change.kind:
                case ChangeKind.ADD_VOTER:
                    self._add_voter(change.server)
                case ChangeKind.ADD_LEARNER:
                    self._add_learner(change.server)
                case ChangeKind.REMOVE:
                    self._drop(change.server)
                    self._joined.discard(change.server)
                case ChangeKind.UPDATE:
                    pass

    def freeze(self, *, auto_leave: bool) -> Changed:
        conf = ConfState(
            voters=tuple(sorted(self.voters)),
            learners=tuple(sorted(self.learners)),
            voters_outgoing=tuple(sorted(self.outgoing)),
            learners_next=tuple(sorted(self.learners_next)),
            auto_leave=auto_leave,
        )
        return Changed(conf, frozenset(self._joined))

    def _is_known(self, server: int) -> bool:
        return server in self.voters or server in self.learners or server in self.outgoing

    def _add_voter(self, server: int) -> None:
        if not self._is_known(server):
            self._joined.add(server)
        self.learners.discard(server)
        self.learners_next.discard(server)
        self.voters.add(server)

    def _add_learner(self, server: int) -> None:
        if not self._is_known(server):
            self._joined.add(server)
        self._drop(server)
        # A server cannot be both an outgoing voter and a learner, so its demotion waits until the outgoing half is
        # dropped.
        (self.learners_next if server in self.outgoing else self.learners).add(server)

    def _drop(self, server: int) -> None:
        self.voters.discard(server)
        self.learners.discard(server)
        self.learners_next.discard(server)


def _reject(message: str) -> Rejection:
    return Rejection(RejectionReason.MEMBERSHIP, message)


def _ids(servers: tuple[int, ...]) -> str:
    return f"({' '.join(map(str, servers))})"
