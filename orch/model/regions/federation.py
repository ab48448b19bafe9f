"""Federation records and their log commands: the member regions, and this region's replication state."""

from __future__ import annotations

from typing import Final

from orch.model.command_base import Command
from orch.model.errors import SystemFailure, UserError
from orch.model.record import Record

PROTOCOL: Final = 1
"""The version of the protocol between regions. Regions federate only with the same version."""


class UnknownRegion(UserError):
    """No member of the federation has that name. Nomad's clients expect status 500."""

    status = 500


class RegionUnreachable(SystemFailure):
    """No server of a region could be reached, so the request was not executed."""

    status = 502


class RegionServer(Record):
    """A server of a region. Other regions connect to `address`, which is its HTTP API."""

    id: int
    name: str = ""
    datacenter: str = ""
    address: str = ""


class Region(Record):
    """A member of the federation, or the tombstone of a removed member."""

    name: str
    cluster_id: str = ""
    key_hash: str = ""
    """The SHA-256 of the key with which the region's servers authenticate."""
    generation: int = 0
    """Increases when the name joins again after a removal."""
    has_left: bool = False
    version: int = 0
    """Increases when `servers` changes."""
    servers: tuple[RegionServer, ...] = ()

    @property
    def rank(self) -> tuple[int, str, bool, int, str]:
        """A total order on the records of one name. The highest record wins, so all regions converge."""
        return self.generation, self.cluster_id, self.has_left, self.version, repr((self.servers, self.key_hash))


class FederationState(Record):
    """This region's own federation state, which is never sent to other regions as a whole."""

    key: str = ""
    is_following: bool = False
    """Whether the replicated objects are copies of the authoritative region's objects."""
    source_id: str = ""
    """The cluster ID of the region that was followed last."""
    source_index: int = 0
    """The source's index up to which every change was applied."""
    copied_index: int = 0
    """The local index of the last replicated write. An object with a higher index was written in this region."""


class RevokedToken(Record):
    """The record of a revoked token. An upload of the same IDs is another token, with its own `create_time`."""

    accessor_id: str
    create_time: int = 0
    expiration_time: int = 0

    @property
    def key(self) -> tuple[str, int]:
        return self.accessor_id, self.create_time


class TokensRevoke(Command):
    """Store revocations, and delete their tokens. The records of tokens that expired before `cutoff` are dropped."""

    revoked: tuple[RevokedToken, ...] = ()
    cutoff: int = 0


class RegionKeyCreate(Command):
    """Store this region's key, unless the region has a key already."""

    key: str


class RegionsMerge(Command):
    """Store the records that outrank the stored records. `own` is this region's name."""

    own: str
    regions: tuple[Region, ...] = ()
    is_unverified: bool = False
    """The records were accepted before the ACL bootstrap, so they are rejected after it."""
    leaves: bool = False
    """This region leaves its federation, and no longer trusts any member."""


class TableChange(Record):
    """Changes to one replicated table. `rows` is a packed tuple of records, and `deleted` lists keys."""

    table: str
    rows: bytes = b""
    deleted: tuple[str, ...] = ()


class ObjectsReplicate(Command):
    """Apply changes from the authoritative region. `source_index` is 0 while more commands of the update follow."""

    source_id: str
    source_index: int = 0
    changes: tuple[TableChange, ...] = ()
    purges: bool = True
    """False only in old log entries (`formats/state/replay.py`)."""
    """As in `NamespaceUpsert` and `NamespaceDelete`."""


class ReplicationStop(Command):
    """Stop following the authoritative region. The copies remain, and become writable."""
