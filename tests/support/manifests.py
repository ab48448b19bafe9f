"""Reads and builds manifests."""

import msgspec

from orch.core.run_data.manifest import decode


def paths_in(manifest, *roles):
    return tuple(entry.path for entry in manifest.of(*roles))


def from_stored(**fields):
    """The manifest whose stored form has these fields."""
    return decode(msgspec.msgpack.encode(fields))
