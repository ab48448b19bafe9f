"""Lets the durations of a run have days, which the durations of job files lack."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, Final, get_args

_DAYS: Final = re.compile(r"([0-9]{1,6}(?:\.[0-9]+)?)d(?![a-z])")


def without_days(text: str) -> str:
    """For example `24h12h` for `1d12h`. Any other text stays as it is."""
    days = _DAYS.match(text)
    return f"{float(days[1]) * 24:.12g}h{text[days.end() :]}" if days else text


def in_hours(settings: Mapping[str, Any], declared: type) -> dict[str, Any]:
    """The settings with no duration in days. The class that has `declared` the settings says which are durations."""
    hints = declared.__annotations__
    return {
        name: without_days(value) if isinstance(value, str) and _is_duration(hints.get(name)) else value
        for name, value in settings.items()
    }


def _is_duration(hint: object) -> bool:
    return hint is timedelta or any(map(_is_duration, get_args(hint)))
