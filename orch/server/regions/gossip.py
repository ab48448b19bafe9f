"""Membership gossip. Every server exchanges records with every other region, which also shows who is reachable."""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Iterable
from typing import Final, final

from orch.common.protocols import to_region
from orch.common.protocols.region_messages import Caller
from orch.common.protocols.to_region import Gossip
from orch.core.operations.federation import StoreRevocations
from orch.core.regions import membership
from orch.core.regions.replication import KINDS
from orch.core.state.apply.federation import federation_state
from orch.core.state.tenants import revocations
from orch.model.errors import OrchError, UserError
from orch.model.regions.federation import Region, RevokedToken
from orch.server.regions.interface import LocalRegion

log: Final = logging.getLogger("orch.regions")

INTERVAL_SECONDS: Final = 1.0
TIMEOUT_SECONDS: Final = 5.0
DIAGNOSIS_SECONDS: Final = 10.0
"""How often the cause of a lasting failure is looked up."""
MAX_SAMPLES: Final = 600


async def respond(regions: LocalRegion, caller: Caller, theirs: Gossip) -> Gossip:
    """Merge another region's records. A region that was removed is told only that. Raises: Forbidden."""
    state = regions.server.state()
    record = state.rows("regions").get(caller.region)
    if record is not None and (record.has_left or record.key_hash != membership.key_hash(caller.key)):
        return Gossip(regions=(membership.removed(record),))
    regions.authenticate(caller)
    await regions.merge(theirs.regions, was_unverified=regions.is_unverified)
    state = regions.server.state()
    return Gossip(
        regions=tuple(state.rows("regions").values()),
        alive=regions.alive,
        leader=regions.server.replica.leader,
        index=state.table_index(*KINDS),
        revocation_index=state.table_index(revocations.TABLE) if state.rows(revocations.TABLE) else 0,
    )


async def list_revocations(regions: LocalRegion, caller: Caller) -> tuple[RevokedToken, ...]:
    """The list is at least as new as the index that any server of this region has gossiped. Raises: OrchError."""
    await regions.server.replica.read_barrier()
    regions.authenticate(caller)
    return revocations.revocations(regions.server.state())


async def store_revocations(regions: LocalRegion, source: str, records: Iterable[RevokedToken]) -> None:
    """Store what another region knows. Raises: OrchError."""
    server = regions.server
    for command in revocations.commands_to_store(server.state(), records, now=server.clock.now()):
        log.info('region "%s" has %d new revocations of tokens', source, len(command.revoked))
        await server.execute(StoreRevocations(revoked=command.revoked))
        await server.replica.read_barrier()


@final
class Peer:
    """What this server knows about another region from gossip."""

    def __init__(self, regions: LocalRegion, name: str) -> None:
        self.name = name
        self.last: Gossip | None = None
        self.last_contact = 0
        """When the last exchange succeeded, in ns; 0 if none has."""
        self.error = ""
        """Why the last exchange failed."""
        self.cause = ""
        """The reason for which connections fail, if a probe found more than a network failure."""
        self._regions = regions
        self._attempt = 0
        self._revocation_index = 0
        self._samples: deque[tuple[float, int]] = deque(maxlen=MAX_SAMPLES)
        """When the region had which index, for indexes that this server has not replicated yet."""
        self._synced_at = time.monotonic()
        self._diagnosed_at = -DIAGNOSIS_SECONDS

    def addresses(self, record: Region) -> list[str]:
        """The region's servers, leader first. The order rotates while the preferred server is of no use."""
        attempt = self._attempt % max(len(record.servers), 1)
        servers = record.servers[attempt:] + record.servers[:attempt]
        leader = self.last.leader if self.last is not None and not self.error else 0
        return [one.address for one in sorted(servers, key=lambda one: one.id != leader)]

    def lag(self) -> float:
        """Seconds since this server's copies were last known to be current; 0 while they are."""
        state = federation_state(self._regions.server.state())
        while state.is_following and self._samples and self._samples[0][1] <= state.source_index:
            self._synced_at = self._samples.popleft()[0]
        if state.is_following and not self._samples and not self.error:
            return 0.0
        return time.monotonic() - self._synced_at

    async def run(self) -> None:
        """Gossip until cancelled."""
        while True:
            try:
                await self.exchange()
            except OrchError as error:
                await self._failed(error)
            await asyncio.sleep(INTERVAL_SECONDS)

    async def exchange(self) -> None:
        """Send this region's records and merge the response. Raises: OrchError."""
        regions, started = self._regions, time.monotonic()
        was_unverified = regions.is_unverified
        ours = Gossip(regions=tuple(regions.server.state().rows("regions").values()))
        theirs = await regions.call(self.name, to_region.GOSSIP, ours, timeout=TIMEOUT_SECONDS)
        if self.error:
            log.info('region "%s" is reachable again', self.name)
        self.last, self.last_contact, self.error, self.cause = theirs, regions.server.clock.now(), "", ""
        self._attempt += not theirs.leader
        if theirs.leader and self.name == regions.authoritative:
            self._samples.append((started, theirs.index))
            self.lag()
        try:
            await regions.merge(theirs.regions, was_unverified=was_unverified)
            if not was_unverified and theirs.revocation_index not in (0, self._revocation_index):
                await self._fetch_revocations(theirs.revocation_index)
        except OrchError as error:  # this region has no leader; the next exchange repeats the records
            log.debug("membership or revocations were not stored: %s", error)

    async def _fetch_revocations(self, index: int) -> None:
        records = await self._regions.call(self.name, to_region.REVOCATIONS, None, timeout=TIMEOUT_SECONDS)
        await store_revocations(self._regions, self.name, records)
        self._revocation_index = index

    async def _failed(self, error: OrchError) -> None:
        if not self.error:
            log.warning("%s", error)
        self.error = str(error)
        self._attempt += 1
        record = self._regions.peers().get(self.name)
        if record is None or not record.servers or time.monotonic() - self._diagnosed_at < DIAGNOSIS_SECONDS:
            return
        self._diagnosed_at = time.monotonic()
        try:
            async with asyncio.timeout(INTERVAL_SECONDS):
                await self._regions.links.probe(self.addresses(record)[0])
        except UserError as cause:
            if str(cause) != self.cause:
                log.error('cannot connect to region "%s": %s', self.name, cause)
            self.cause = str(cause)
        except OrchError, TimeoutError:
            self.cause = ""
