"""Validation messages are in orch's own words, since no client matches on them.

`reworded.txt` has each message, followed by a line with the IDs of the cases that give it. Such a case must still have
as many errors and warnings as the recording, in the same nesting.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from tests.support.message_tables import messages_by_case
from tests.vectors.jobspec.shared import compare

HEADING: Final = re.compile(r"\d+ (?:error|warning)s?(?: occurred)?:$")


def reworded() -> Mapping[str, set[str]]:
    """orch's messages by case ID."""
    return messages_by_case(Path(__file__).with_name("reworded.txt"))


def _lines(strings: Any) -> list[str]:
    if isinstance(strings, str):
        return [line for one in strings.split("\n") if (line := one.strip().removeprefix("* ")) not in ("", '"')]
    return [line for one in (strings.values() if isinstance(strings, dict) else strings) for line in _lines(one)]


def outline(strings: Mapping[str, Any]) -> dict[str, list[str]]:
    """The counts of the headings, and a dash for each message."""
    return {
        key: [m[0] if (m := HEADING.search(line)) else "-" for line in _lines(text)] for key, text in strings.items()
    }


def messages(strings: Mapping[str, Any]) -> set[str]:
    """The messages without their headings, in ASCII."""
    return {line.encode("unicode_escape").decode() for line in _lines(dict(strings)) if not HEADING.search(line)}


def compare_messages(case_id: str, expected: Mapping[str, Any], actual: Mapping[str, Any]) -> str | None:
    """Like `compare`, for fields that hold a message, a tree of messages, or a list of trees."""
    if case_id not in reworded():
        return compare(expected, actual)
    return compare(outline(expected), outline(actual)) or compare(sorted(reworded()[case_id]), sorted(messages(actual)))
