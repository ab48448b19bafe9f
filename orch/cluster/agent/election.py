"""Decides which Ray head a host should run or join. Pure: statuses and the time go in, a decision comes out.

Every agent polls the agents of the server hosts and applies the same rules:

1. Of all known heads, follow the one with the highest rank. The rank never changes, so agents that see the same heads
   agree, and a host whose own head is outranked gives it up.
2. A head is known while its own host reports it, and for `timeout` after that host becomes unreachable.
3. While a reachable server host knows a head, nobody starts another. One broken link causes no election.
4. Otherwise the server hosts take turns by name. With a quorum of server hosts the first starts a head at once, in a
   new term. Without a quorum it waits twice the timeout and uses term 0, so an isolated host never outranks a head
   that a quorum started. Such a head accepts no writes, but lets orch supervise tasks and serve stale reads.
   A host goes last while any server still runs on the Ray of its failed head, because a new head there stops that Ray.
5. A new head is a standby until its agent says otherwise. A host whose server still runs on an older head's Ray prefers
   that head to a standby, so a head that returns in time is not replaced.

Nothing is stored: after a reboot of all hosts the terms start again at 1.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, final

from orch.model.record import Record

STAGGER_SECONDS: Final = 5.0
"""How long a candidate waits for each candidate ahead of it."""
BACKOFF_SECONDS: Final = 15.0
"""How long a host whose head failed leaves the election to the others."""


class Head(Record):
    """One run of a Ray head. `address` is the IP address and port that raylets join."""

    term: int
    host: str
    run: str
    address: str
    has_tls: bool = False
    """All hosts of this run use certificates that are derived from the token."""

    @property
    def rank(self) -> tuple[int, str, str]:
        """The highest rank wins."""
        return self.term, self.host, self.run


class Vote(Record):
    """What a server host contributes to the election."""

    host: str
    head: Head | None = None
    """The head that this host runs or follows."""
    term: int = 0
    """The highest term that this host has seen."""
    is_candidate: bool = True
    is_standby: bool = False
    """This host runs the head, and the hosts are to keep their old Ray for now."""


@final
class Election:
    """One agent's view of the election. Times are seconds on a monotonic clock."""

    def __init__(self, host: str, *, is_server: bool, servers: int, timeout: float) -> None:
        self._host = host
        self._is_server = is_server
        self._quorum = servers // 2 + 1
        self._timeout = timeout
        self.head: Head | None = None
        """The head to run, if its host is this one, or to join. None: leave Ray as it is."""
        self.is_standby = False
        """Set when this host starts a head. The agent clears the flag once the hosts may stop their old Ray."""
        self.is_last_resort = False
        """Set by the agent while a head on this host would interrupt servers."""
        self._term = 0
        self._confirmed = 0.0
        self._vacant_since: float | None = None
        self._quorum_since: float | None = None
        self._backoff_until = float("-inf")

    def vote(self, *, now: float) -> Vote:
        """What to report to other agents."""
        is_candidate = now >= self._backoff_until and not self.is_last_resort
        return Vote(
            host=self._host, head=self.head, term=self._term, is_candidate=is_candidate, is_standby=self.is_standby
        )

    def resume(self, head: Head, term: int, *, now: float) -> None:
        """Continue with the vote that this agent had before it re-executed itself."""
        self.head, self._term, self._confirmed = head, term, now

    def resign(self, *, now: float) -> None:
        """This host's head has exited or did not start."""
        self.head, self.is_standby = None, False
        if self._quorum > 1:
            self._backoff_until = now + BACKOFF_SECONDS

    def step(
        self,
        votes: Iterable[Vote],
        *,
        now: float,
        run: str,
        address: str,
        may_start: bool = True,
        in_use: Head | None = None,
        has_tls: bool = False,
    ) -> None:
        """Update `head` from one round of polling. `run`, `address` and `has_tls` describe a head of this host.

        `in_use` is the head on whose Ray this host's actors run.
        """
        others = {vote.host: vote for vote in votes if vote.host != self._host}
        self._term = max([self._term, *(vote.term for vote in others.values())])
        self.head = self._best_known(others, now, in_use)
        self.is_standby &= self.head is not None and self.head.host == self._host
        if self.head is not None or any(vote.head is not None for vote in others.values()):
            self._vacant_since = self._quorum_since = None
            return
        term = self._term_to_start(others, now)
        if term is not None and may_start and self._is_server and now >= self._backoff_until:
            self.head = Head(term=term, host=self._host, run=run, address=address, has_tls=has_tls)
            self._term, self.is_standby = max(self._term, term), True

    def _best_known(self, others: Mapping[str, Vote], now: float, in_use: Head | None) -> Head | None:
        known = [vote.head for vote in others.values() if vote.head is not None and vote.head.host == vote.host]
        current = self.head
        is_recent = now - self._confirmed < self._timeout
        if current is not None and current.host not in others and (current.host == self._host or is_recent):
            known.append(current)
        best = max(known, key=lambda head: head.rank, default=None)
        standbys = {vote.head for vote in (self.vote(now=now), *others.values()) if vote.is_standby}
        if best in standbys and in_use in known:
            best = in_use
        if best is not None and best.host in others:
            self._confirmed = now
        return best

    def _term_to_start(self, others: Mapping[str, Vote], now: float) -> int | None:
        """The term in which to start a head now that none is known; None to keep waiting."""
        turn = (self.is_last_resort, self._host)
        delay = STAGGER_SECONDS * sum((not vote.is_candidate, vote.host) < turn for vote in others.values())
        if self._vacant_since is None:
            self._vacant_since = now
        if len(others) + 1 < self._quorum:
            self._quorum_since = None
            return 0 if now - self._vacant_since >= 2 * self._timeout + delay else None
        if self._quorum_since is None:
            self._quorum_since = now
        return self._term + 1 if now - self._quorum_since >= delay else None
