"""Maps request paths to handlers."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

_PART: Final = re.compile(r"\{(\w+)(?::([^{}]+))?\}")


class Place[T](NamedTuple):
    """A matched route: its handlers by method, and the path parameters."""

    methods: dict[str, T]
    parts: dict[str, str]


class Router[T]:
    """Maps paths to handlers; among matching patterns, the one with the most literal text wins."""

    def __init__(self, routes: Iterable[tuple[tuple[str, ...], str, T]]) -> None:
        self._fixed: dict[str, dict[str, T]] = {}
        patterns: dict[str, dict[str, T]] = {}
        for methods, path, handler in routes:
            known = (patterns if "{" in path else self._fixed).setdefault(path, {})
            for method in methods:
                assert method not in known, f"two handlers are registered for {method} {path}"
                known[method] = handler
        self._by_start: dict[str, list[tuple[re.Pattern[str], dict[str, T]]]] = {}
        for path in sorted(patterns, key=lambda path: len(_PART.sub("", path)), reverse=True):
            self._by_start.setdefault(_start(path), []).append((_compile(path), patterns[path]))

    def find(self, path: str) -> Place[T] | None:
        """The handlers for this path."""
        fixed = self._fixed.get(path)
        if fixed is not None:
            return Place(fixed, {})
        start = path[: path.rfind("/") + 1]
        while start:
            for pattern, methods in self._by_start.get(start, ()):
                found = pattern.fullmatch(path)
                if found is not None:
                    return Place(methods, found.groupdict())
            start = start[: start.rfind("/", 0, -1) + 1]
        return None

    def redirect(self, path: str) -> str | None:
        """The canonical path if it differs: no doubled slashes or dot segments, and a subtree's trailing slash."""
        clean = posixpath.normpath(path)
        clean = clean[1:] if clean.startswith("//") else clean
        if path.endswith("/") and clean != "/":
            clean += "/"
        if clean != path:
            return clean
        if self.find(path) is None and f"{path}/" in self._by_start:
            return f"{path}/"
        return None


def _start(path: str) -> str:
    """The fixed directory prefix of a pattern."""
    before = path[: path.index("{")]
    return before[: before.rfind("/") + 1]


def _compile(path: str) -> re.Pattern[str]:
    at, text = 0, ""
    for part in _PART.finditer(path):
        text += re.escape(path[at : part.start()]) + f"(?P<{part[1]}>{part[2] or '[^/]*'})"
        at = part.end()
    return re.compile(text + re.escape(path[at:]), re.DOTALL)


__all__: Any = ["Place", "Router"]
