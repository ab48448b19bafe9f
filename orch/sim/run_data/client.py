"""Uploads and checked downloads, in the messages that `common.run_data.remote` sends."""

from __future__ import annotations

from collections.abc import Mapping
from random import Random
from typing import Final, final

from orch.common.run_data.bucket import Bucket
from orch.core.run_data import chunks, protocol
from orch.core.run_data.protocol import Transfer
from orch.core.state.run_data import stored
from orch.model.errors import DataLost, NotFound
from orch.model.method import Method, Q, R
from orch.model.run_data.stored import DataRecord, is_restorable
from orch.sim.checkers import Violation
from orch.sim.run_data.checkers import NAMESPACE, NOTHING, Checkers, age_of
from orch.sim.run_data.segments import digests_of
from orch.sim.run_data.servers import Servers

SCOPE: Final = protocol.Scope(namespace=NAMESPACE)
CONTENTS: Final = 40
"""So few that jobs share chunks, and that deleted chunks are stored again."""


@final
class Client:
    """Shared by all simulated nodes and users. Methods raise OrchError."""

    def __init__(self, servers: Servers, checkers: Checkers) -> None:
        self.servers = servers
        self.checkers = checkers
        self.rng = Random(f"client/{servers.options.seed}")
        self._bucket = Bucket(protocol.BucketSettings(url=str(servers.mount_point)))

    async def ask(self, method: Method[Q, R], request: Q) -> R:
        """Send a control message to any server."""
        return await self.servers.call(method, request)

    def draw_contents(self) -> dict[bytes, bytes]:
        """Some chunks, by digest."""
        contents = [b"weights %d" % self.rng.randrange(CONTENTS) for _ in range(2)]
        return {chunks.digest_of(content): content for content in contents}

    async def send(self, contents: Mapping[bytes, bytes], scope: protocol.Scope = SCOPE) -> None:
        """Reserve chunks, and send those that the store lacks."""
        sizes = tuple((digest, len(content)) for digest, content in contents.items())
        reserved = await self.ask(protocol.RESERVE, protocol.Reserve(scope=scope, chunks=sizes))
        objects = dict(reserved.objects) if self.rng.random() < 0.5 else {}
        for digest in reserved.missing:
            data = chunks.encode(contents[digest])
            if digest in objects:
                self._bucket.put(objects[digest], data)
            else:
                await self.ask(protocol.PUT, Transfer(scope=scope, digest=digest, stored=data))

    async def read(self, job_id: str) -> None:
        """Download a job's newest generation. Also raises Violation."""
        checkers = self.checkers
        restored = checkers.restored
        promised = checkers.acknowledged.get(job_id, NOTHING)
        data = await self.ask(protocol.DESCRIBE, protocol.Describe(job=(NAMESPACE, job_id)))
        generations = list(filter(is_restorable, data.generations))
        ages = [age_of(checkers.shards_of(generation)) for generation in generations]
        newest = ages[0] if ages else NOTHING
        if restored != checkers.restored or not checkers.has_job(job_id):
            return
        if newest < promised:
            raise Violation("lost generation", f"{job_id} had the generation {promised}, and a reader got {newest}")
        checkers.acknowledge(job_id, newest)
        for record in generations[0] if generations else ():
            for digest in digests_of(record):
                await self._read_chunk(record, digest)

    async def _read_chunk(self, record: DataRecord, digest: bytes) -> None:
        checkers = self.checkers
        restored = checkers.restored
        if (record.space, digest) in checkers.unpromised:
            return
        misread = self.servers.bad_io.misread.total()
        try:
            data = await self.ask(protocol.GET, Transfer(scope=SCOPE, digest=digest))
        except (DataLost, NotFound) as error:
            if isinstance(error, DataLost) and misread != self.servers.bad_io.misread.total():
                return
            if restored == checkers.restored and stored.records(checkers.state()).get(record.key) == record:
                raise Violation("lost chunk", f"reading {record.name} of {record.job_id}: {error}") from None
            return
        if chunks.decode(digest, data) is None:
            raise Violation("damaged read", f"a server returned other content for chunk {digest.hex()[:16]}")
        self.servers.probes["chunk read"] += 1
