"""Faults and operators' actions. No fault destroys the last copy of a committed chunk."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import suppress
from itertools import count, permutations
from pathlib import Path
from random import Random
from typing import Final, NamedTuple, final

from orch.common.protocols import to_server
from orch.common.protocols.messages import Ask, MembershipChange
from orch.core.operations.system import RestoreSnapshot, UploadSnapshotPart
from orch.core.state.snapshots.archive import dump
from orch.model.encoding.codec import pack
from orch.model.errors import OrchError, SystemFailure
from orch.model.run_data.segments import INDEX_SPACE
from orch.server.api.backup import pack_parts
from orch.sim.run_data.checkers import Age, Checkers, is_intact
from orch.sim.run_data.servers import Servers

MAX_SERVERS: Final = 5


class Saved(NamedTuple):
    """A snapshot file, and the generations that were acknowledged when the file was saved."""

    data: bytes
    acknowledged: dict[str, Age]


@final
class Nemesis:
    """Each fault is a task that also ends the fault, so faults overlap."""

    def __init__(self, servers: Servers, checkers: Checkers) -> None:
        self._servers = servers
        self._checkers = checkers
        self._snapshots: list[Saved] = []
        self._is_restoring = False
        self._is_changing = False

    async def run(self) -> None:
        """Inject faults for the run's duration, and return when all faults have ended."""
        servers = self._servers
        faults = []
        for number in count():
            rng = Random(f"fault/{number}/{servers.options.seed}")
            await asyncio.sleep(rng.uniform(0, 2 * servers.options.fault_every))
            if servers.loop.time() > servers.options.duration:
                break
            if number not in servers.options.skipped:
                kind = rng.choice(servers.options.faults)
                server_id = rng.choice(tuple(servers.hosts))
                servers.trace(f"fault {number}: {kind}, at server {server_id}")
                faults.append(servers.spawn(getattr(self, f"_{kind}")(server_id, rng)))
        servers.network.loss = 0.0
        await asyncio.gather(*faults)
        servers.trace("all faults are healed")

    async def damage_at_rest(self) -> None:
        """Flip bits once nothing reads or writes, so that only the servers' rounds can repair the copies."""
        if "flip_bits" in self._servers.options.faults:
            await self._flip_bits(self._checkers.voters[0], Random(self._servers.options.seed))

    # --- processes and the network -----------------------------------------------------------------------------------

    async def _crash(self, server_id: int, rng: Random) -> None:
        self._servers.kill(server_id)
        await _last(rng)
        self._servers.boot(server_id)

    async def _crash_leader(self, server_id: int, rng: Random) -> None:
        if leader := self._servers.leader():
            await self._crash(leader.id, rng)

    async def _pause(self, server_id: int, rng: Random) -> None:
        process = self._servers.processes[server_id]
        if process.held is None:
            process.held = []
            await _last(rng)
            self._servers.loop.resume(process)

    async def _slow_disk(self, server_id: int, rng: Random) -> None:
        process = self._servers.processes[server_id]
        delay = rng.choice((0.05, 0.5))
        process.disk_seconds += delay
        await _last(rng)
        process.disk_seconds -= delay

    async def _partition(self, server_id: int, rng: Random) -> None:
        """Clients still reach every server."""
        links = [link for link in permutations(self._servers.hosts, 2) if server_id in link and rng.random() < 0.8]
        cut = {(f"server-{source}", f"server-{target}") for source, target in links}
        self._servers.network.cut |= cut
        await _last(rng)
        self._servers.network.cut -= cut

    # --- membership --------------------------------------------------------------------------------------------------

    async def _change(self, request: MembershipChange, tries: int = 4) -> int:
        """The affected server; 0 if the change is rejected or its outcome is unknown."""
        for _ in range(tries):
            with suppress(OrchError):
                return await self._servers.call(to_server.CHANGE_GROUP, request)
            await asyncio.sleep(1.0)
        return 0

    async def _transfer(self, server_id: int, rng: Random) -> None:
        await self._change(MembershipChange(what="transfer", server=server_id), tries=1)

    async def _add_server(self, server_id: int, rng: Random) -> None:
        if len(self._servers.hosts) < MAX_SERVERS:
            added = await self._change(MembershipChange(what="add", host=f"host-{rng.getrandbits(32)}"), tries=1)
            if added and rng.random() < 0.7:  # or else autopilot promotes the server
                await self._change(MembershipChange(what="promote", server=added))

    async def _remove_server(self, server_id: int, rng: Random) -> None:
        if not self._is_changing and not self._has_lost_disk():
            self._is_changing = True
            await self._change(MembershipChange(what="remove", server=server_id))
            await asyncio.sleep(5.0)
            self._is_changing = False

    async def _replace_server(self, server_id: int, rng: Random) -> None:
        await self._add_server(server_id, rng)
        await self._remove_server(server_id, rng)

    # --- disks -------------------------------------------------------------------------------------------------------

    def _has_lost_disk(self) -> bool:
        return not self._checkers.lost_disks.isdisjoint(self._checkers.voters)

    def _has_spare_copies(self) -> bool:
        if self._is_changing or self._has_lost_disk() or len(self._checkers.voters) < 3:
            return False
        rows = self._checkers.all_chunks()
        if any(chunk.name in self._checkers.unspread for chunk in rows):
            return False
        copies = ((self._servers.copy_of(chunk, voter), chunk) for chunk in rows for voter in self._checkers.voters)
        return all(is_intact(path, chunk) for path, chunk in copies if path in self._checkers.flipped)

    async def _lose_disk(self, server_id: int, rng: Random) -> None:
        if self._has_spare_copies() and server_id in self._checkers.voters and not self._checkers.destroyed:
            self._servers.probes["disk lost"] += 1
            self._checkers.lost_disks.add(server_id)
            self._servers.kill(server_id)
            shutil.rmtree(self._servers.directory(server_id))
            await self._crash(server_id, rng)

    async def _flip_bits(self, server_id: int, rng: Random) -> None:
        if self._servers.options.has_shared_directory or not self._has_spare_copies():
            return
        for chunk in self._checkers.all_chunks():
            if (path := self._servers.copy_of(chunk, server_id)).exists() and rng.random() < 0.5:
                data = bytearray(path.read_bytes())
                data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
                path.write_bytes(data)
                self._checkers.flipped.add(path)
                self._servers.probes["bit flipped"] += 1

    async def _lose_index_file(self, server_id: int, rng: Random) -> None:
        self._servers.kill(server_id)
        if (path := self._servers.directory(server_id) / "chunk-index" / "index.sqlite").exists():
            path.write_bytes(rng.randbytes(rng.choice((0, 4096))))
        await self._crash(server_id, rng)

    async def _lose_index_objects(self, server_id: int, rng: Random) -> None:
        """Without the servers' files, only the manifests are left."""
        if self._has_lost_disk():  # an operator would have to give up that server's copies
            return
        hosts = tuple(self._servers.hosts)
        for chunk in self._checkers.all_chunks():
            if chunk.space == INDEX_SPACE and rng.random() < 0.7:
                self._checkers.destroyed.add(chunk.key)
                for host in hosts:
                    self._servers.copy_of(chunk, host).unlink(missing_ok=True)
        await asyncio.gather(*(self._lose_index_file(host, rng) for host in rng.choice((hosts, (server_id,)))))

    async def _bad_reads(self, server_id: int, rng: Random) -> None:
        await self._spoil(server_id, rng, into=self._servers.bad_io.reads)

    async def _bad_writes(self, server_id: int, rng: Random) -> None:
        await self._spoil(server_id, rng, into=self._servers.bad_io.writes)

    async def _spoil(self, server_id: int, rng: Random, *, into: list[Path]) -> None:
        """Affects one server's store, or all stores."""
        directory = rng.choice((self._servers.store_of(server_id), self._servers.mount_point.parent))
        into.append(directory)
        await _last(rng)
        into.remove(directory)

    async def _full_disk(self, server_id: int, rng: Random) -> None:
        store = self._servers.store_of(server_id)
        self._servers.full.add(store)
        await _last(rng)
        self._servers.full.discard(store)

    async def _unmount(self, server_id: int, rng: Random) -> None:
        servers = self._servers
        if servers.shared == servers.mount_point and servers.shared.exists():
            servers.shared = servers.shared.rename(servers.shared.with_name("unmounted"))
            await _last(rng)
            shutil.rmtree(servers.mount_point, ignore_errors=True)  # a mount hides what was written below it
            servers.shared = servers.shared.rename(servers.mount_point)

    # --- snapshots ---------------------------------------------------------------------------------------------------

    def _save(self) -> Saved:
        backup = pack_parts(dump(self._checkers.newest.replica.store)(), index=self._checkers.index, term=1)
        with backup.file:
            self._snapshots.append(Saved(backup.file.read(), dict(self._checkers.acknowledged)))
        return self._snapshots[-1]

    async def _restore(self, server_id: int, rng: Random) -> None:
        """Restore any earlier snapshot, and sometimes undo that."""
        self._save()
        await _last(rng)
        if self._is_restoring:
            return
        self._is_restoring = True
        earlier = rng.choice(self._snapshots)
        undo = self._save()
        await self._load(earlier, rng)
        if rng.random() < 0.5:
            await _last(rng)
            await self._load(undo, rng)
        self._is_restoring = False

    async def _load(self, saved: Saved, rng: Random) -> None:
        self._checkers.restoring = saved.acknowledged
        upload = f"upload-{rng.getrandbits(64)}"
        for operation in (UploadSnapshotPart(upload, number=0, data=saved.data), RestoreSnapshot(upload, parts=1)):
            request = Ask(operation=operation.NAME, arguments=pack(operation), request_id=upload + operation.NAME)
            while True:
                with suppress(SystemFailure):
                    await self._servers.call(to_server.EXECUTE, request)
                    break
                await asyncio.sleep(1.0)


async def _last(rng: Random) -> None:
    await asyncio.sleep(rng.uniform(0, rng.choice((2.0, 10.0))))
