"""orch uses no private name of asyncio or aiohttp: any release of either may rename such a name.

The check is by name, in the modules that mention either library. A name counts as orch's own only where the same module
assigns or defines the name, and does not override a library's method with it.
"""

from __future__ import annotations

import ast
import asyncio
import re
from functools import cache
from pathlib import Path
from pkgutil import resolve_name

import aiohttp

ROOT = Path(__file__).parents[2]
LIBRARY = re.compile(r"\b(asyncio|aiohttp|web)\b")


@cache
def library_names() -> set[str]:
    files = [path for library in (asyncio, aiohttp) for path in Path(library.__file__).parent.rglob("*.py")]
    defined = re.compile(r"(?:self\.|def |class |^)(_[A-Za-z]\w*)", re.MULTILINE)
    return {name for path in files for name in defined.findall(path.read_text("utf-8"))}


def overrides(tree: ast.Module) -> set[str]:
    """The private methods and slots of the libraries' classes that a module's subclasses define or assign."""
    paths = {"asyncio": "asyncio", "aiohttp": "aiohttp"}
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom) and LIBRARY.match(node.module or ""):
            paths |= {alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names}
    found = set()
    for node in ast.walk(tree):
        for base in node.bases if isinstance(node, ast.ClassDef) else ():
            first, *rest = ast.unparse(base).partition("[")[0].split(".")
            if first in paths:
                inherited = set(dir(resolve_name(".".join([paths[first], *rest]))))
                names = {getattr(member, "name", "") for member in node.body}
                names |= set(re.findall(r"\bself\.(\w+)", ast.unparse(node)))
                found |= names & inherited & library_names()
    return found


def private_names(source: str) -> set[str]:
    """The libraries' private names that a module uses."""
    used, own, imported = set(), set(), set()
    tree = ast.parse(source)
    for node in ast.walk(tree):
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
            case ast.Import(names=aliases):
                imported.update(
                    part for alias in aliases if LIBRARY.match(alias.name) for part in alias.name.split(".")
                )
    return (used - own) & library_names() | overrides(tree) | {name for name in imported if name.startswith("_")}


def test_no_private_name_is_used() -> None:
    found = {}
    for path in (ROOT / "orch").rglob("*.py"):
        source = path.read_text("utf-8")
        if LIBRARY.search(source) and (names := private_names(source)):
            found[path.relative_to(ROOT).as_posix()] = names
    assert found == {}


def test_the_check_finds_imports_attributes_and_strings() -> None:
    assert private_names("from aiohttp.web_protocol import _ErrInfo") == {"_ErrInfo"}
    assert private_names("self._loop.stop(); getattr(protocol, '_manager')") == {"_loop", "_manager"}
    assert private_names("transport._closing = True") == {"_closing"}
    assert private_names("import aiohttp._websocket.reader") == {"_websocket"}
    assert private_names("asyncio.events._event_loop_policy") == {"_event_loop_policy"}
    assert not private_names("self._loop = loop; self._loop.stop()")


def test_the_check_finds_overrides() -> None:
    assert private_names("class Loop(asyncio.BaseEventLoop):\n def _run_once(self): ...") == {"_run_once"}
    assert private_names("from aiohttp import web\nclass A(web.Application):\n def _handle(self): ...") == {"_handle"}
    assert private_names("class A(aiohttp.web.RequestHandler):\n def end(self): self._close = True") == {"_close"}
    assert not private_names("class Reader(asyncio.Protocol):\n def _run_once(self): ...")
