"""The files of orch and Ray on a host that isolated tasks must not see."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from orch.config.files.loader import HOST_DIRECTORY, host_paths
from orch.config.settings.node_options import NODE_OPTIONS
from orch.model.options.integrations import plain_name
from orch.model.options.server import OPTIONS
from orch.sdk.client.contexts import Contexts

_OPTIONS: Final = {option.name for option in (*OPTIONS.values(), *NODE_OPTIONS.values()) if option.is_private}
_VARIABLES: Final = ("RAY_AUTH_TOKEN_PATH", "RAY_TLS_SERVER_KEY")


def named_by(options: Mapping[str, str]) -> tuple[str, ...]:
    """The private paths that server or node options name. The URL of a bucket is no path."""
    values = (value for name, value in options.items() if plain_name(name) in _OPTIONS)
    return tuple(sorted(value for value in values if value and "://" not in value))


def of_this_host() -> tuple[str, ...]:
    """The host's configuration files, Ray's secrets and the contexts of the agent's user."""
    ray = (os.path.expanduser("~/.ray"), *(os.environ.get(name, "") for name in _VARIABLES))  # noqa: PTH111
    paths = (HOST_DIRECTORY, *host_paths(), *ray, str(Contexts(os.environ).directory))
    return tuple(str(Path(path).absolute()) for path in paths if path)
