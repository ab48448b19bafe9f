"""Compares a template error with a recorded error of consul-template.

The error must have the recorded line, column, template name, action and failing function. Its reason is in orch's own
words, and must be the reason that a table lists for the case. The tables have the format of `tests/vectors/errors.txt`.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from tests.support.message_tables import messages_by_case

_RECORDED: Final = re.compile(
    r'template: :(?P<line>\d+):(?:(?P<bytes>\d+): executing "(?P<name>.*?)" at <(?P<action>.*?)>:)? '
    r"(?:error calling (?P<function>\w+):)?",
    re.DOTALL,
)


def expected_error(source: str, recorded: str, table: Path, case_id: str) -> str:
    """The error that orch must give. Go's column counts bytes from 0, and orch's counts characters from 1."""
    found = _RECORDED.search(recorded)
    assert found is not None, recorded
    place = f"line {found['line']}"
    if found["bytes"] is not None:
        before = source.split("\n")[int(found["line"]) - 1].encode()[: int(found["bytes"])].decode()
        inside = f' in template "{found["name"]}"' if found["name"] else ""
        place += f", column {len(before) + 1}{inside}, at <{found['action']}>"
    (listed,) = messages_by_case(table).get(case_id, {"(no reason is listed)"})
    reason = listed.encode().decode("unicode_escape")
    if found["function"]:
        assert re.match(rf"{found['function']}\b", reason), f"{case_id} must fail in {found['function']}"
    return f"{recorded[: found.start()]}{place}: {reason}"
