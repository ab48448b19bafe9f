"""The IDs of removed placement groups, kept for reuse in the key-value store of Ray's head.

The head never deletes the record of a group, but a new group with the same ID overwrites the record. Ray does not
expect that, so two rules make a reused ID look like Ray's own retry of the old group:

- An ID waits for `QUARANTINE`, so that no late message about the old group reaches the new group.
- An ID keeps its node and its bundles until that node dies. A raylet that has missed a removal keeps the old bundle,
  and grants any bundle with the same ID without reserving more.

Both rules rest on how the head behaves, and a wrong reuse aborts the head. So an untested Ray gets no reused ID.

A key is `NODE/SHAPE/REMOVED_AT/ID/GENERATION`. Only the process that deletes a key may use the ID.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Container, Mapping, Sequence
from hashlib import blake2b
from typing import Final

from orch.common.rpc import ray_internals
from orch.common.rpc.ray_releases import is_untested

QUARANTINE: Final = 7200.0
"""Seconds. Ray's head gives up a partitioned raylet sooner: after five health checks of at most `LONG_MS` each."""
UNPINNED: Final = "unpinned"
"""In place of the node, for groups that may have been on any node."""
UNBOUND: Final = "any"
"""In place of the node and the shape, for IDs that no live raylet knows."""


def _prefix(node_id: str, bundles: Sequence[Mapping[str, float]]) -> str:
    shape = [sorted((name, float(amount)) for name, amount in bundle.items() if amount) for bundle in bundles]
    return f"{node_id or UNPINNED}/{blake2b(repr(shape).encode(), digest_size=12).hexdigest()}/"


def add(group_id: str) -> None:
    """Offer the ID of a group that has just been removed."""
    if not is_untested() and (old := ray_internals.reusable_group(group_id)):
        ray_internals.put_key(f"{_prefix(old.node_id, old.bundles)}{int(time.time())}/{group_id}/{old.generation}")


def take(node_id: str, bundles: Sequence[Mapping[str, float]]) -> str | None:
    """Claim an ID for a new group; None if the group needs a new ID."""
    if is_untested():
        return None
    for prefix in (_prefix(node_id, bundles), f"{UNBOUND}/"):
        for key in ray_internals.list_keys(prefix):
            _, _, removed_at, group_id, generation = key.split("/")
            if time.time() - int(removed_at) >= QUARANTINE and ray_internals.delete_key(key):
                old = ray_internals.reusable_group(group_id)
                if old and old.generation == int(generation):  # two processes may have offered the ID
                    return group_id
    return None


def unbind_from_dead_nodes(alive_nodes: Callable[[], Container[str]]) -> None:
    """Let any group use the IDs of dead nodes."""
    if is_untested():
        return
    keys = ray_internals.list_keys("")
    alive = alive_nodes()  # after the listing, so that a node that has just joined is included
    for key in keys:
        node_id, _, rest = key.split("/", 2)
        if node_id not in (UNPINNED, UNBOUND) and node_id not in alive and ray_internals.delete_key(key):
            ray_internals.put_key(f"{UNBOUND}/{UNBOUND}/{rest}")
