"""Reads a request for GPUs as `-gpus` and a project's file write it."""

from __future__ import annotations

import re


def split_gpus(text: str) -> tuple[str, str]:
    """The models and the number of `A100:2`, `A100,H100:2`, `A100` or `2`."""
    named = re.fullmatch(r"([A-Za-z][^:]*):([^:]*)|([A-Za-z][\w ,-]*[0-9][\w ,-]*)", text)
    return (named[1] or named[3], "1" if named[3] else named[2]) if named else ("", text)
