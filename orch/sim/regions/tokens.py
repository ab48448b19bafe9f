"""Global tokens in three regions, through restarts, restores and changes of the authoritative region.

Each step is one exchange between two regions, in a random order, so a run includes every kind of partition.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import count, permutations
from random import Random
from typing import Final, final

from orch.core.operations import Context
from orch.core.operations.acl import DeleteToken
from orch.core.regions import replication
from orch.core.state.snapshots import archive
from orch.core.state.store import StateStore
from orch.core.state.tenants import revocations
from orch.model.command import ACLTokenUpsert, ClusterMetadata, RestorePartUpload, StateRestore
from orch.model.command_base import Command
from orch.model.encoding.codec import decode_command, encode_command
from orch.model.levels import FORMAT_VERSION
from orch.model.regions.federation import Region, RegionsMerge
from orch.model.tenants.security import ACLToken
from orch.server.api.backup import pack_snapshot
from orch.sim.checkers import Violation
from orch.sim.regions.jobs import REGIONS

STEPS: Final = 40


@final
class Tokens:
    """One simulation of the replication of global tokens. `trace` receives the kind and the text of each step."""

    def __init__(self, rng: Random, trace: Callable[[str, str], None]) -> None:
        self._rng, self._trace = rng, trace
        self._numbers = count(1)
        self._authority = REGIONS[0]
        self._stores = {name: StateStore() for name in REGIONS}
        self._snapshots: dict[str, bytes] = {}
        self._known: dict[str, set[str]] = {name: set() for name in REGIONS}
        """The revocations that each region has made or heard of."""
        members = tuple(Region(name=name, cluster_id=name) for name in REGIONS)
        for name in REGIONS:
            identity = ClusterMetadata(cluster_id=name, level=FORMAT_VERSION)
            self._write(name, (identity, RegionsMerge(own=name, regions=members)))

    def run(self) -> None:
        """Raises: Violation."""
        steps = (self._create, self._revoke, self._follow, self._gossip, self._save, self._restore, self._restart)
        for step in self._rng.choices((*steps, self._promote), (4, 3, 4, 1, 2, 2, 1, 1), k=STEPS):
            step(*self._rng.sample(REGIONS, 2))
            self._check()
        for name, other in permutations(REGIONS, 2):
            self._gossip(name, other)
        self._check()

    def _check(self) -> None:
        for name, store in self._stores.items():
            if revived := self._known[name] & store.snapshot().rows(replication.TOKENS).keys():
                raise Violation("revocation", f"{name} accepts the revoked tokens {sorted(revived)}")

    def _write(self, name: str, commands: Iterable[Command]) -> None:
        store = self._stores[name]
        for command in commands:
            store.apply(store.index + 1, decode_command(encode_command(command)))

    def _create(self, *_: str) -> None:
        number = next(self._numbers)
        token = ACLToken(accessor_id=f"t{number}", secret_id=f"s{number}", is_global=True, create_time=number)
        self._write(self._authority, (ACLTokenUpsert(tokens=(token,)),))
        self._trace("token created", f"{token.accessor_id} in {self._authority}")

    def _revoke(self, name: str, _: str) -> None:
        """Any region may revoke: a region that was removed writes its own copies."""
        state = self._stores[name].snapshot()
        if accessors := sorted(replication.replicated(state, replication.TOKENS)):
            request = DeleteToken(accessor_id=self._rng.choice(accessors))
            self._write(name, request.decide(state, Context(now=0, ids=str)).commands)
            self._known[name].add(request.accessor_id)
            self._trace("token revoked", f"{request.accessor_id} in {name}")

    def _gossip(self, name: str, other: str) -> None:
        records = revocations.revocations(self._stores[other].snapshot())
        self._write(name, revocations.commands_to_store(self._stores[name].snapshot(), records, now=0))
        self._known[name] |= self._known[other]
        self._trace("revocations", f"{other} -> {name}")

    def _follow(self, name: str, other: str) -> None:
        """A revocation may be stored between the plan of an update and its commands."""
        if name == self._authority:
            return
        self._gossip(name, self._authority)
        source = self._stores[self._authority].snapshot()
        objects = {table: replication.replicated(source, table) for table in replication.KINDS}
        plan = replication.plan(self._stores[name].snapshot(), objects, now=0)
        if self._rng.random() < 0.3:
            self._gossip(name, other)
        self._write(name, replication.commands_for(plan.changes, self._authority, source.index))
        self._trace("tokens replicated", f"{self._authority} -> {name}")

    def _promote(self, name: str, _: str) -> None:
        self._authority = name
        self._trace("fault, new authoritative region", name)

    def _save(self, name: str, _: str) -> None:
        store = self._stores[name]
        with pack_snapshot(store, index=store.index, term=1)().file as file:
            self._snapshots[name] = file.read()

    def _restore(self, name: str, _: str) -> None:
        if name in self._snapshots:
            self._write(name, (RestorePartUpload(upload_id="u", number=0, data=self._snapshots[name]),))
            store = self._stores[name]
            self._stores[name] = store.after_restore(store.index + 1, StateRestore(upload_id="u", parts=1))
            self._trace("fault, restore", name)

    def _restart(self, name: str, _: str) -> None:
        self._stores[name] = archive.load(archive.dump(self._stores[name])())
