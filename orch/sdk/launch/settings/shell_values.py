"""Finds the values of the submitter's environment in data that would be stored unencrypted."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Final

MIN_NAMED_LENGTH: Final = 5
"""Shorter values, such as "1" or "true", occur anywhere by coincidence."""
MIN_UNNAMED_LENGTH: Final = 16
"""A value of this length counts even if nothing names its variable."""


def shell_values_in(data: bytes, shell: Mapping[str, str], is_named: Callable[[str], bool]) -> dict[str, str]:
    """The variables whose values occur in the data, apart from paths of this machine."""
    found = {}
    for name, value in shell.items():
        if len(value) < MIN_NAMED_LENGTH or value.encode(errors="surrogatepass") not in data:
            continue
        if (len(value) >= MIN_UNNAMED_LENGTH or is_named(name)) and not _is_local_path(value):
            found[name] = value
    return found


def _is_local_path(value: str) -> bool:
    """A key in base64 may start with a slash, so the path must exist."""
    return any(os.path.isabs(part) and os.path.exists(part) for part in value.split(os.pathsep))  # noqa: PTH110, PTH117
