"""Keeps an agent whose `data_dir` has changed from joining as a new host, beside the tasks and data that it left.

The pointer is in the home of the agent's user, and belongs to the `-config` paths: one machine may run several agents.
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
from pathlib import Path
from typing import Final

from orch.cluster.agent.settings import FLAGS_FILE, AgentSettings, stored_names
from orch.common.storage.data_dir import write_file
from orch.config.settings.stored import POINTERS
from orch.model.errors import UserError

log: Final = logging.getLogger("orch.agent")


def check_data_dir(settings: AgentSettings) -> None:
    """Raises: UserError if the previous data directory has this host's data, and the configured directory has none."""
    try:
        pointer = _pointer(settings)
        previous = Path(os.fsdecode(pointer.read_bytes())) if pointer else settings.data_dir
    except OSError, RuntimeError:  # RuntimeError: the user has no home directory
        return
    if stored_names(previous) and not stored_names(settings.data_dir):
        raise UserError(
            f"this host has its data in {previous}, but data_dir is now {settings.data_dir}: restore the setting, or "
            f"move the data there. To join as a new host, first stop the old tasks and rename {previous}"
        )


def record_data_dir(settings: AgentSettings) -> None:
    """Write the pointer for the next start."""
    try:
        if pointer := _pointer(settings):
            pointer.parent.mkdir(parents=True, exist_ok=True)
            write_file(pointer, os.fsencode(settings.data_dir))
    except (OSError, RuntimeError) as error:
        log.info("cannot record the data directory (%s), so a later change of data_dir is not noticed", error)


def _pointer(settings: AgentSettings) -> Path | None:
    """None without a configuration file, and with `-data-dir`: that flag is a deliberate choice at each start."""
    paths = [path for path in settings.config_paths if path != str(settings.ray_dir / FLAGS_FILE)]
    if not paths or "data_dir" in json.loads(settings.flags or b"{}"):
        return None
    return Path.home() / POINTERS / "agents" / hashlib.sha256(os.fsencode(":".join(paths))).hexdigest()[:16]
