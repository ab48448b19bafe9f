"""Write `orch/client/async_calls.py`: the requests of `calls.py`, to await. A test sees that it was not forgotten."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

DIRECTORY = Path(__file__).parents[1] / "orch" / "client"
RULES = (
    (
        r'\A""".*?"""',
        '"""The requests of the Python client, to await. Made by `scripts/await_calls.py`; do not edit."""',
    ),
    (r"class Calls:", "class AwaitedCalls:"),
    (r"    def (?!read\b)", "    async def "),
    (r"self\.(request|get|ask|tell)\(", r"await self.\1("),
    (r"for part in self", "async for part in self"),
    (r"( +)yield from ([^\n]+)", r"\1for one in \2:\n\1    yield one"),
    (r"\bIterator\b", "AsyncIterator"),
    (r'def at\(.*?safe="".*?\n\n\n', ""),
    (r"from urllib.parse import quote\n", ""),
    (r"from orch.client.base", "from orch.client.calls import at\nfrom orch.client.base"),
)


def awaited(source: str) -> str:
    """Convert the source of the synchronous calls to coroutines, and format it."""
    for pattern, replacement in RULES:
        source = re.sub(pattern, replacement, source, flags=re.DOTALL)
    command = [sys.executable, "-m", "ruff"]
    for action in (["check", "--fix", "--quiet"], ["format", "--quiet"]):
        name = ["--stdin-filename", str(DIRECTORY / "async_calls.py"), "-"]
        source = subprocess.run([*command, *action, *name], input=source, capture_output=True, text=True).stdout
    return source


if __name__ == "__main__":
    (DIRECTORY / "async_calls.py").write_text(awaited((DIRECTORY / "calls.py").read_text()))
