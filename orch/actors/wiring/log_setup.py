"""Opens the log of a process that knows its host's settings, and publishes those settings for the other actors."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from orch.common.logs.output import LogOutput, open_log
from orch.common.logs.settings import LogSettings, read_settings, settings_path
from orch.common.storage.data_dir import own_directory
from orch.config.files.layers import under
from orch.config.files.loader import host_paths, load
from orch.model.errors import OrchError, UserError
from orch.model.options.log import LEVEL, PREFIX

log: Final = logging.getLogger("orch")


def open_host_log(actor: str, data_dir: Path, options: Mapping[str, str]) -> None:
    """For a server or node agent. `options` are those that it was started with, which a reload may have outdated."""
    output = open_log(actor, data_dir)
    output.on_reload = lambda: reload_log(output, data_dir, host_paths())
    try:
        if not data_dir.exists():
            own_directory(data_dir, mode=0o711)  # tasks that run as other users must reach their directories
        own = _own_options(host_paths())
        cluster = {name: value for name, value in options.items() if name not in own}
        _publish(output, data_dir, LogSettings(cluster=cluster, host=own))
    except OrchError as error:
        log.warning("the log settings are not applied: %s", error)


def reload_log(output: LogOutput, data_dir: Path, paths: Iterable[str]) -> None:
    """Apply the log keys of the host's configuration files to all its actors. Raises: UserError."""
    before = read_settings(data_dir)
    settings = replace(before, host=_own_options(paths))
    _publish(output, data_dir, settings)
    if settings != before:
        log.info("the log settings have changed; the level is %s", LEVEL.of(settings.options))


def _own_options(paths: Iterable[str]) -> dict[str, str]:
    return under(load(paths).values, PREFIX)


def _publish(output: LogOutput, data_dir: Path, settings: LogSettings) -> None:
    if settings == read_settings(data_dir):
        return
    path = settings_path(data_dir)
    draft = path.with_suffix(f".{os.getpid()}")  # a host's server and node agent start together
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        draft.write_bytes(msgspec.json.encode(settings))
        draft.replace(path)
    except OSError as error:
        raise UserError(f"cannot write {path}: {error.strerror}") from None
    output.follow_settings()
