"""`ray.dedicated = "auto"`: a host starts in its last mode, and changes that mode once if the server hosts differ."""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import replace
from typing import Final

from orch.cluster.agent.settings import AgentSettings, stored_names
from orch.cluster.agent.status import Status
from orch.common.storage.data_dir import write_file
from orch.formats.settings.ray_mode import was_dedicated
from orch.model.errors import StorageError

log: Final = logging.getLogger("orch.agent")

MODE_FILE: Final = "ray-mode"


def with_last_mode(settings: AgentSettings) -> AgentSettings:
    """A new host starts dedicated."""
    if not settings.follows_cluster:
        return settings
    with suppress(OSError):
        return replace(settings, is_dedicated=(settings.data_dir / MODE_FILE).read_bytes() == b"dedicated")
    has_data = bool(stored_names(settings.data_dir))
    return replace(settings, is_dedicated=not has_data or was_dedicated(settings.ray_dir))


def store_mode(settings: AgentSettings) -> None:
    """For a restart of all hosts, after which no host can ask another."""
    try:
        write_file(settings.data_dir / MODE_FILE, b"dedicated" if settings.is_dedicated else b"shared")
    except (OSError, StorageError) as error:  # an agent must start on a full disk
        log.warning("cannot store this host's mode: %s", error)


def must_follow(own: Status, other: Status | None) -> bool:
    """`other` is a server host in the other mode. Of two undecided server hosts, the shared host has the older data."""
    if other is None or not own.is_mode_open:
        return False
    return not other.is_mode_open or (own.is_server and own.is_dedicated)
