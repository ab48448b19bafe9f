"""Reads the tables that list error messages with the IDs of their cases."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from functools import cache
from pathlib import Path


@cache
def messages_by_case(table: Path) -> Mapping[str, set[str]]:
    """The messages of a table, by case ID."""
    lines = table.read_text(encoding="utf-8").splitlines()
    found = defaultdict(set)
    for message, ids in zip(lines[::2], lines[1::2], strict=True):
        for case_id in ids.split():
            found[case_id].add(message)
    return dict(found)
