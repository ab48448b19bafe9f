"""One run of the simulated store, from seed to result."""

from __future__ import annotations

import logging
import tempfile
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Final, final
from unittest.mock import patch

from orch.common.run_data.disk import ChunkDirectory
from orch.core.run_data import folds, rules
from orch.server.run_data import index_repair, store
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.cluster.checkers import Complaints
from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.run import HEAL_SECONDS, MOST_CALLBACKS
from orch.sim.cluster.world import _memory_disk
from orch.sim.loop import Endless
from orch.sim.run_data.calls import Calls, short_logs, virtual_idle_times
from orch.sim.run_data.checkers import Checkers
from orch.sim.run_data.client import Client
from orch.sim.run_data.faults import Nemesis
from orch.sim.run_data.history import History, virtual_rounds
from orch.sim.run_data.jobs import Jobs
from orch.sim.run_data.names import Names
from orch.sim.run_data.options import DELETION_DELAY, RunDataOptions
from orch.sim.run_data.peers import Peers
from orch.sim.run_data.releases import Releases
from orch.sim.run_data.schedules import Schedules
from orch.sim.run_data.servers import Servers
from orch.sim.story import Story

SHORT_TIMES: Final = {"DISCARDED_SECONDS": 3, "UPLOAD_SECONDS": DELETION_DELAY + 10}
"""So that chunks are deleted during the faults."""


def simulate_run_data(options: RunDataOptions, story: Story | None) -> dict[str, int]:
    """Returns how often each notable event happened. Raises: Violation."""
    with ExitStack() as stack:
        root = stack.enter_context(tempfile.TemporaryDirectory(prefix="orch-sim-", dir=_memory_disk()))
        servers = Servers(options, Path(root), story)
        stack.enter_context(shared_memory())
        stack.enter_context(patch.dict(vars(rules), SHORT_TIMES))
        stack.enter_context(patch.object(store, "ROUND_SECONDS", options.round_seconds))
        stack.enter_context(patch.object(ChunkDirectory, "room", lambda directory: servers.room(directory)))
        stack.enter_context(servers.bad_io.installed())
        stack.enter_context(servers.members.installed())
        stack.enter_context(virtual_idle_times(servers.loop))
        stack.enter_context(short_logs())
        stack.enter_context(virtual_rounds(servers.loop))
        small = {"MIN_ROWS": options.fold_rows, "MIN_RECORD_ROWS": 1, "MAX_UNUSED_ROWS": options.fold_rows}
        stack.enter_context(patch.dict(vars(folds), small))
        stack.enter_context(patch.object(index_repair, "DOUBT_SECONDS", 40.0))
        complaints = Complaints()
        logging.getLogger("orch").addHandler(complaints)
        stack.callback(logging.getLogger("orch").removeHandler, complaints)
        stack.callback(servers.close)
        _Run(servers, complaints).run()
        return {**servers.probes, "callbacks": servers.loop.ran}


@final
class _Run:
    def __init__(self, servers: Servers, complaints: Complaints) -> None:
        self._servers = servers
        self._complaints = complaints
        self._checkers = Checkers(servers)
        client = Client(servers, self._checkers)
        self._jobs = Jobs(client)
        self._names = Names(client, self._jobs.offer)
        self._releases = (Schedules if servers.options.has_schedule else Releases)(client, self._jobs.offer)
        self._calls = Calls(client, self._jobs.offer)
        self._history = History(client, self._jobs.offer)
        self._peers = Peers(client)
        servers.on_server = lambda server: server.observe(lambda *_: self._applied(server))

    def run(self) -> None:
        servers = self._servers
        checkers = self._checkers
        servers.begin()
        self._wait("liveness", lambda: [] if checkers.index and checkers.state().cluster_id else ["there is no leader"])
        self._jobs.begin()
        if servers.options.has_names:
            self._names.begin()
        if servers.options.has_releases:
            self._releases.begin()
        if servers.options.has_calls:
            self._calls.begin()
        if servers.options.has_history:
            self._history.begin()
        servers.spawn(self._peers.run())
        nemesis = Nemesis(servers, checkers)
        faults = servers.spawn(nemesis.run())
        self._wait("liveness", lambda: [] if faults.done() else ["a restore is still pending"])
        self._jobs.calm()
        self._calls.calm()
        self._history.calm()
        self._wait("liveness", self._jobs.stalled)
        self._jobs.halt()
        self._names.halt()
        self._releases.halt()
        self._wait("liveness", self._calls.unfinished)
        self._calls.halt()
        if servers.options.has_history:
            self._wait("liveness", self._history.unfinished)
        self._history.halt()
        self._peers.is_calm = True
        self._wait("liveness", self._peers.unfinished)
        damage = servers.spawn(nemesis.damage_at_rest())
        self._wait("repair", lambda: checkers.unrepaired() if damage.done() else ["bits are still to be flipped"])
        servers.spawn(self._jobs.purge())
        servers.spawn(self._names.purge())
        self._wait("leak", checkers.leftovers)

    def _applied(self, server: Server) -> None:
        if server.state().index > self._checkers.index:
            restored = self._checkers.restored
            try:
                self._checkers.applied(server)
                self._names.check(is_restore=restored != self._checkers.restored)
                self._releases.check(is_restore=restored != self._checkers.restored)
                self._history.check(is_restore=restored != self._checkers.restored)
            except Violation as violation:
                self._servers.errors.append(violation)
            self._calls.follow_state()
            self._jobs.follow_state(is_restore=restored != self._checkers.restored)

    def _wait(self, rule: str, problems: Callable[[], Iterable[str]]) -> None:
        """Run and check until no problem is left."""
        loop = self._servers.loop
        deadline = loop.time() + HEAL_SECONDS
        while problem := next(iter(problems()), ""):
            if loop.time() > deadline:
                raise Violation(rule, f"after {HEAL_SECONDS:g} s, {problem}")
            try:
                loop.run_until(loop.time() + 1.0, limit=MOST_CALLBACKS)
            except Endless as error:
                raise Violation("idle loops", f"callbacks keep running at {error}") from error
            for failure in (*self._servers.errors, *self._complaints.found):
                raise failure if isinstance(failure, Violation) else Violation("unexpected error", repr(failure))
            self._checkers.check_copies()
