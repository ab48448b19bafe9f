"""Feature levels, which let two consecutive releases run in one cluster.

A level is a format version of the Raft log and of snapshots. The state holds the active level. Every release writes at
that level until an operator raises the level, so the previous release can still read everything.

Data below the levels of this release opens too: the first leader raises the level before it does anything else.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from orch.model.record import Record

FORMAT_VERSION: Final = 7
"""The newest level. Each format added only commands and optional fields, so earlier formats are read unchanged."""
FIRST_LEVEL: Final = 4
"""The level of a stored state that names no level."""
TLS_LEVEL: Final = 7
"""From this level on, all hosts can encrypt Ray's traffic and that of relays."""
EXCEPTIONS_LEVEL: Final = 7
"""From this level on, the servers store the exceptions that tasks and calls report."""
CANCELLED_RANGES_LEVEL: Final = 7
"""From this level on, a call log has one record for a range of cancelled items."""
POOL_LEVEL: Final = 7
"""From this level on, a pool's calls are submitted and claimed in batches, and its workers follow its calls."""
MEMBER_WEBHOOKS_LEVEL: Final = 7
"""From this level on, every server tells a member's own webhook of the end of that member's runs."""
CHILDREN_LEVEL: Final = 7
"""From this level on, the servers store a run's owner and the runs above a job."""
ADDED: Final[frozenset[str]] = frozenset(
    {
        "ClusterIdentity.tls_index",
        "DataVersionCreate.follows",
        "DesiredTransition.completes_job",
        "DesiredTransition.hold",
        "DesiredTransition.hold_time",
        "DesiredTransition.job_exit_code",
        "DesiredTransition.job_failure",
        "DesiredTransition.time_limit",
        "Evaluation.wanted_workers",
        "Job.owner_accessor",
        "Job.parent_runs",
        "JobDeregister.keeps_children",
        "JobHistory.parent_runs",
        "JobOptions.run",
        "JobOptions.rerun",
        "Notification.cause",
        "TaskState.exception",
        "TaskState.held_since",
    }
)
"""What the newest level adds to the level before: commands as `Class`, and stored fields as `Class.attribute`."""
FINALIZE: Final = "orch operator upgrade finalize"
RELEASE_ATTRIBUTE: Final = "orch.version"
LEVELS_ATTRIBUTE: Final = "orch.levels"


class Release(Record):
    """A version of orch and the levels at which it can run. The defaults describe a release without levels."""

    version: str = ""
    oldest: int = 0
    newest: int = 0
    added: frozenset[str] = frozenset()
    """The commands and fields that need the level `newest`."""

    @property
    def levels(self) -> str:
        """The supported levels, for people."""
        if not self.newest:
            return "none"
        return str(self.newest) if self.oldest == self.newest else f"{self.oldest}-{self.newest}"

    def supports(self, level: int) -> bool:
        """Whether the release can be part of a cluster at this level."""
        return self.oldest <= level <= self.newest

    def runs_beside(self, other: Release) -> bool:
        """Whether the two releases share a level."""
        return 0 < max(self.oldest, other.oldest) <= min(self.newest, other.newest)

    def attributes(self) -> dict[str, str]:
        """The node attributes that report the release."""
        return {RELEASE_ATTRIBUTE: self.version, LEVELS_ATTRIBUTE: self.levels}


class Member(Record):
    """A server or a node, and its release. `is_up`: the server responds, or the node is ready."""

    role: str
    id: str
    host: str
    release: Release = Release()
    is_up: bool = True
    is_leader: bool = False


class UpgradeStatus(Record):
    """The active feature level, and the servers followed by the nodes."""

    level: int
    members: tuple[Member, ...] = ()

    @property
    def newest_level(self) -> int:
        """The highest level that a running member supports."""
        return max((self.level, *(member.release.newest for member in self.members if member.is_up)))


def this_release(version: str) -> Release:
    """The release of this code: it supports the newest level and the level before."""
    return Release(version=version, oldest=FORMAT_VERSION - 1, newest=FORMAT_VERSION, added=ADDED)


def reported_release(attributes: Mapping[str, str]) -> Release | None:
    """The inverse of `Release.attributes`; None for a node that reports no levels."""
    oldest, _, newest = attributes.get(LEVELS_ATTRIBUTE, "").partition("-")
    newest = newest or oldest
    if not (oldest.isdecimal() and newest.isdecimal()):
        return None
    return Release(version=attributes.get(RELEASE_ATTRIBUTE, ""), oldest=int(oldest), newest=int(newest))
