"""Write the generated modules of the HTTP client: `python -m scripts.generate`. A test compares them.

`model/responses/` follows from the server's model, `sdk/client/api/` from its routes, and `async_calls.py` from
`calls.py`.
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Final

from scripts.client import objects, routes

DIRECTORY: Final = Path(__file__).parents[2] / "orch"
HEADER: Final = '"""Generated from {} by `python -m scripts.generate`; do not edit."""\n\n'
ASYNC_RULES: Final = (
    (r'\A""".*?"""', ""),
    (r"class Calls:", "class AwaitedCalls:"),
    (r"    def (?!read\b)", "    async def "),
    (r"self\.(request|get|_typed)\(", r"await self.\1("),
    (r"import time\n", "import asyncio\n"),
    (r"time\.sleep\(", "await asyncio.sleep("),
    (r"for part in self", "async for part in self"),
    (r"( +)yield from ([^\n]+)", r"\1for one in \2:\n\1    yield one"),
    (r"\bIterator\b", "AsyncIterator"),
)


def _awaited(source: str) -> str:
    """The source of the blocking calls, as coroutines."""
    for pattern, replacement in ASYNC_RULES:
        source = re.sub(pattern, replacement, source, flags=re.DOTALL)
    return source


def _formatted(path: Path, source: str) -> str:
    for action in (("check", "--fix-only"), ("format",)):
        command = (sys.executable, "-m", "ruff", *action, "--quiet", "--stdin-filename", str(path), "-")
        source = subprocess.run(command, input=source, stdout=subprocess.PIPE, text=True, check=True).stdout
    return source


def files() -> dict[Path, str]:
    """The text of each generated file."""
    declared = routes.documented()
    types = objects.Types().modules(model for route in declared for model in routes.models(route.gives))
    sources = {
        **{f"model/responses/{name}.py": HEADER.format("the server's model") + text for name, text in types.items()},
        **{
            f"sdk/client/api/{name}.py": HEADER.format("the routes") + text
            for name, text in routes.modules(declared, routes.words_of_callers(DIRECTORY)).items()
        },
        "sdk/client/async_calls.py": HEADER.format("`calls.py`")
        + _awaited((DIRECTORY / "sdk/client/calls.py").read_text()),
    }
    return {DIRECTORY / name: _formatted(DIRECTORY / name, text) for name, text in sources.items()}


if __name__ == "__main__":
    for path, text in files().items():
        path.write_text(text)
