"""State stores of regions, and their tokens."""

from __future__ import annotations

from typing import Any

from orch.core.state.store import StateStore
from orch.model import command as commands
from orch.model.command_base import Command
from orch.model.encoding.codec import decode_command, encode_command
from orch.model.levels import FORMAT_VERSION
from orch.model.tenants.security import ACLToken


def write(store: StateStore, *written: Command) -> StateStore:
    for command in written:
        store.apply(store.index + 1, decode_command(encode_command(command)))
    return store


def cluster(name: str, *written: Command) -> StateStore:
    return write(StateStore(), commands.ClusterMetadata(cluster_id=f"id-{name}", level=FORMAT_VERSION), *written)


def token(name: str, **fields: Any) -> Command:
    made = ACLToken(**{"accessor_id": name, "secret_id": f"secret-{name}", "is_global": True, **fields})
    return commands.ACLTokenUpsert(tokens=(made,))
