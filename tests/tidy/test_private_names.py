"""orch uses no private name of asyncio or aiohttp: any release of either may rename such a name.

The check is by name, in the modules that mention either library. A name counts as orch's own only where the same module
assigns or defines the name.
"""

from __future__ import annotations

import ast
import asyncio
import re
from functools import cache
from pathlib import Path

import aiohttp

ROOT = Path(__file__).parents[2]
LIBRARY = re.compile(r"\b(asyncio|aiohttp|web)\b")
ALLOWED = {
    # aiohttp reports a damaged body in no other way. The server also works without the attribute.
    "orch/api/server/connection_limits.py": {"_messages"},
    # `asyncio.__all__` exports this function for implementations of event loops.
    "orch/sim/loop.py": {"_set_running_loop"},
}


@cache
def library_names() -> set[str]:
    files = [path for library in (asyncio, aiohttp) for path in Path(library.__file__).parent.rglob("*.py")]
    return {
        name for path in files for name in re.findall(r"(?:self\.|def |class )(_[A-Za-z]\w*)", path.read_text("utf-8"))
    }


def private_names(source: str) -> set[str]:
    """The libraries' private names that a module uses."""
    used, own, imported = set(), set(), set()
    for node in ast.walk(ast.parse(source)):
        match node:
            case (
                ast.Attribute(value=ast.Name(id="self"), attr=name, ctx=ast.Store())
                | ast.Name(id=name, ctx=ast.Store())
            ):
                own.add(name)
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                own.add(name)
            case ast.Attribute(attr=name) if name != "_exit":  # `os._exit` is public
                used.add(name)
            case ast.Call(func=ast.Name(id="getattr" | "setattr" | "hasattr"), args=[_, ast.Constant(value=name), *_]):
                used.add(name)
            case ast.ImportFrom(module=str(module), names=aliases) if LIBRARY.match(module):
                imported.update(module.split("."), (alias.name for alias in aliases))
    return (used - own) & library_names() | {name for name in imported if name.startswith("_")}


def test_only_the_listed_private_names_are_used() -> None:
    found = {}
    for path in (ROOT / "orch").rglob("*.py"):
        source = path.read_text("utf-8")
        if LIBRARY.search(source) and (names := private_names(source)):
            found[path.relative_to(ROOT).as_posix()] = names
    assert found == ALLOWED


def test_the_check_finds_imports_attributes_and_strings() -> None:
    assert private_names("from aiohttp.web_protocol import _ErrInfo") == {"_ErrInfo"}
    assert private_names("self._loop.stop(); getattr(protocol, '_manager')") == {"_loop", "_manager"}
    assert private_names("transport._closing = True") == {"_closing"}
    assert not private_names("self._loop = loop; self._loop.stop()")
