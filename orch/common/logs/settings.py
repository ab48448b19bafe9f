"""The log settings of a host, in a file that all its actors poll. So a change needs no restart, and no message."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from orch.model.options import log
from orch.model.record import Record

DIRECTORY: Final = "logs"
"""In the data directory."""
SETTINGS_FILE: Final = "settings.json"


class LogSettings(Record):
    """The options of `model/options/log.py` from the cluster's settings, and from the host's own files, which win."""

    cluster: Mapping[str, str] = {}
    host: Mapping[str, str] = {}

    @property
    def options(self) -> dict[str, str]:
        """The effective options."""
        return {**self.cluster, **self.host}


def settings_path(data_dir: Path) -> Path:
    """The file that the actors of a host poll."""
    return data_dir / DIRECTORY / SETTINGS_FILE


def read_settings(data_dir: Path) -> LogSettings:
    """The host's settings; the defaults if the file is missing or invalid."""
    try:
        settings = msgspec.json.decode(settings_path(data_dir).read_bytes(), type=LogSettings)
        for option in log.OPTIONS.values():
            option.given(settings.options)
    except OSError, ValueError:
        return LogSettings()
    return settings


def file_of(actor: str, data_dir: Path, options: Mapping[str, str]) -> Path:
    """An actor's file. With `log_file = "/var/log/orch.log"`, that of `server-1` is `/var/log/orch-server-1.log`."""
    given = log.FILE.text(options)
    if not given:
        return data_dir / DIRECTORY / f"{actor}.log"
    path = Path(given)
    if given.endswith(("/", "\\")) or path.is_dir():
        return path / f"{actor}.log"
    return path.with_name(f"{path.stem}-{actor}.log")
