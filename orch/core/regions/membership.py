"""The members of a federation, and the records that change the membership."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.model.errors import Conflict
from orch.model.regions.federation import Region, RegionServer
from orch.task.pasting import shell_command

Records = Mapping[str, Region]


def key_hash(key: str) -> str:
    """The form of a region's key that other regions store."""
    return sha256(key.encode()).hexdigest()


def own_record(snapshot: Snapshot, own: str) -> Region | None:
    """This region's record; None unless the region is a member of a federation."""
    record: Region | None = snapshot.rows("regions").get(own)
    return None if record is None or record.has_left or record.cluster_id != snapshot.cluster_id else record


def peers(snapshot: Snapshot, own: str) -> dict[str, Region]:
    """The other members, by name."""
    if own_record(snapshot, own) is None:
        return {}
    return {name: one for name, one in sorted(snapshot.rows("regions").items()) if name != own and not one.has_left}


def region_names(snapshot: Snapshot, own: str) -> tuple[str, ...]:
    """The sorted names of all regions, including this region."""
    return tuple(sorted((own, *peers(snapshot, own))))


def newer(known: Records, received: Iterable[Region]) -> tuple[Region, ...]:
    """The received records that would change the stored records."""
    return tuple(one for one in received if one.name not in known or one.rank > known[one.name].rank)


def with_servers(record: Region, servers: Iterable[RegionServer]) -> Region:
    """The record with this list of servers; the same record if the list is unchanged."""
    listed = tuple(sorted(servers, key=lambda one: one.id))
    return record if listed == record.servers else replace(record, servers=listed, version=record.version + 1)


def applicant(snapshot: Snapshot, own: str, key: str, servers: Iterable[RegionServer]) -> Region:
    """This region's record for a join. The record outranks the tombstone of an earlier membership."""
    record = own_record(snapshot, own)
    if record is None:
        earlier = snapshot.rows("regions").get(own)
        generation = 0 if earlier is None else earlier.generation + 1
        record = Region(name=own, cluster_id=snapshot.cluster_id, key_hash=key_hash(key), generation=generation)
    return with_servers(record, servers)


def removed(record: Region) -> Region:
    """The tombstone of a region. Only a new join overrides a tombstone."""
    return replace(record, has_left=True, servers=())


def without_servers(record: Region, ids: Iterable[int]) -> Region:
    """The record without these servers. A region leaves with its last server."""
    gone = frozenset(ids)
    rest = tuple(one for one in record.servers if one.id not in gone)
    return with_servers(record, rest) if rest else removed(record)


def united(ours: Records, theirs: Records, joining: tuple[str, str]) -> tuple[Region, ...]:
    """The records of two federations after the regions `joining` have joined them.

    Raises: Conflict if each federation has a different cluster under one name.
    """
    return tuple(_united(ours, theirs, joining))


def _united(ours: Records, theirs: Records, joining: tuple[str, str]) -> Iterator[Region]:
    for name in sorted({*ours, *theirs}):
        found = sorted((side[name] for side in (ours, theirs) if name in side), key=lambda one: one.rank)
        low, high = found[0], found[-1]
        is_same = (low.cluster_id, low.key_hash) == (high.cluster_id, high.key_hash)
        if not (is_same or low.has_left or high.has_left):
            raise Conflict(
                f'duplicate region name "{name}": two different clusters have this name. Start each cluster with its '
                "own -region, "
                f"or remove a cluster that no longer exists with `{shell_command('orch server force-leave', name)}`"
            )
        if high.has_left and not low.has_left and (name in joining or not is_same):
            yield replace(low, generation=high.generation + 1)
        else:
            yield high
