"""The source of the client's requests, from the routes that the server declares."""

from __future__ import annotations

import keyword
import re
import types
import typing
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from orch.sdk.client.request import Options
from orch.server.api.http.routes import ROUTES, Route, Undocumented
from orch.server.api.http.server import ROUTE_MODULES
from scripts.client.objects import is_model

MODULES: Final[Mapping[str, str]] = {
    "jobs": "job jobs allocation allocations evaluation evaluations deployment deployments",
    "nodes": "node nodes client volume volumes plugin plugins",
    "acl": "acl",
    "data": "blob blobs data history run-data",
    "servers": "agent metrics operator regions status system",
    "cluster": "",
}
"""The generated modules, each with the first words of its paths; the last module has the rest."""
IMPORTS: Final = """from __future__ import annotations
from typing import TYPE_CHECKING, Unpack
from orch.sdk.client.request import Options, Request, at
if TYPE_CHECKING:
    from orch.model import responses"""
REQUEST: Final = re.compile(r"\b(?:get|put|post|delete)_\w+")
PART: Final = re.compile(r"\{(\w+)(?::[^{}]+)?\}")


def documented() -> list[Route]:
    """The routes that respond with JSON or with nothing, by path. Each has one method: POST equals PUT."""
    for module in ROUTE_MODULES:
        import_module(f"orch.server.api.routes.{module}")
    found = (one for one in ROUTES if one.gives not in (Undocumented, bytes) and one.path.startswith("/v1/"))
    each = (
        replace(one, methods=(method,))
        for one in found
        for method in one.methods
        if method in (one.methods[0], "DELETE")
    )
    return sorted(each, key=lambda one: (one.path, one.methods))


def models(kind: Any) -> Iterator[type]:
    """The records in a response type."""
    if is_model(kind):
        yield kind
    for inner in typing.get_args(kind):
        yield from models(inner)


def words_of_callers(package: Path) -> set[str]:
    """The names that the package's source mentions, outside the generated requests."""
    callers = (path for path in package.rglob("*.py") if path.parent != package / "sdk/client/api")
    return {word for path in callers for word in REQUEST.findall(path.read_text("utf-8"))}


def modules(routes: list[Route], wanted: set[str]) -> dict[str, str]:
    """The source of each module, with the requests whose names are `wanted`."""
    sources = dict.fromkeys(MODULES, IMPORTS)
    names = Counter(map(_name, routes))
    for route in routes:
        first, parts = route.path.split("/")[2], PART.findall(route.path)
        module = next(name for name, words in MODULES.items() if first in words.split() or not words)
        suffix = f"_by_{parts[-1]}" if names[_name(route)] > 1 and parts else ""
        if (name := _name(route) + suffix) in wanted:
            sources[module] += _function(route, name)
    return sources


def _name(route: Route) -> str:
    """`get_job_summary` for `GET /v1/job/{job_id}/summary`."""
    return "_".join((route.methods[0].lower(), *re.findall(r"\w+", PART.sub("", route.path.removeprefix("/v1/")))))


def _function(route: Route, name: str) -> str:
    parts = PART.findall(route.path)
    has_body = route.takes is not None or (route.methods[0] in ("PUT", "POST") and not route.is_json)
    params = {key: _identifier(key) for key in route.params if key not in Options.__annotations__}
    arguments = [
        *(f"{part}: str" for part in parts),
        *["body: object"] * has_body,
        *["/"] * bool(parts or has_body),
        *["*"] * bool(params),
        *(f"{word}: {_parameter(route.params[key])} = None" for key, word in params.items()),
        "**options: Unpack[Options]",
    ]
    segments = (PART.sub(r"\1", one) if PART.fullmatch(one) else repr(one) for one in route.path.split("/")[2:])
    path = f"at({', '.join(segments)})" if parts else repr(route.path)
    query = f"{{{''.join(f'{key!r}: {word}, ' for key, word in params.items())}**options}}" if params else "options"
    result = _annotation(route.gives)
    kind = re.fullmatch(r"(?:list\[)?responses\.(\w+)(?:\]| \| None)?", result)
    values = [repr(route.methods[0]), path, query, *([f"kind={kind[1]!r}"] if kind else []), *["body=body"] * has_body]
    return f"\ndef {name}({', '.join(arguments)}) -> Request[{result}]:\n    return Request({', '.join(values)})\n"


def _identifier(key: str) -> str:
    return key.replace("-", "_") + "_" * keyword.iskeyword(key)


def _parameter(kind: type) -> str:
    """A number may be passed on as the user wrote it, for the server to check."""
    text = _annotation(kind)
    return "int | str | None" if text == "int" else f"{text} | None"


def _annotation(kind: Any) -> str:
    origin, inner = typing.get_origin(kind), map(_annotation, typing.get_args(kind))
    if origin is typing.Annotated:
        return next(inner)
    if origin is typing.Literal:
        return "str"
    if origin is types.UnionType:
        return " | ".join(inner)
    if origin is not None:
        return f"{origin.__name__}[{', '.join(inner)}]"
    if kind is Any:
        return "object"  # a caller that reads a field needs a declared type
    if kind in (None, type(None)):
        return "None"
    return f"responses.{kind.__name__}" if is_model(kind) or typing.is_typeddict(kind) else str(kind.__name__)
