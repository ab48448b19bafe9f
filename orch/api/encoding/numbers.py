"""Numbers and booleans in parameters, with Go's words for those that are none."""

from __future__ import annotations

import re
from typing import Final

from orch.api.server.query import FALSE, TRUE
from orch.model.errors import OrchError, UserError

_WHOLE: Final = re.compile(r"[+-]?\d{1,18}")


class Unreadable(UserError):
    """A parameter is no number, or no boolean."""


def _reject(message: str, status: int) -> OrchError:
    error = Unreadable(message)
    error.status = status
    return error


def go_int(text: str, complaint: str, *, kind: str = "ParseInt", status: int = 400) -> int:
    """Parse an integer. `complaint` is the error's prefix.

    Raises: UserError.
    """
    if not _WHOLE.fullmatch(text) or (kind == "ParseUint" and not text.isdecimal()):
        raise _reject(f'{complaint}strconv.{kind}: parsing "{text}": invalid syntax', status)
    return int(text)


def go_bool(text: str, complaint: str, *, default: bool = False, status: int = 400) -> bool:
    """Parse a boolean; an empty string gives the default. Raises: UserError with the prefix `complaint`."""
    if text == "":
        return default
    if text not in TRUE | FALSE:
        raise _reject(f'{complaint}strconv.ParseBool: parsing "{text}": invalid syntax', status)
    return text in TRUE
