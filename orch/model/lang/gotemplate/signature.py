"""Template functions with their parameter and result types."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from orch.model.lang.gotemplate.values import ANY, Slice, whole


@dataclass(frozen=True, slots=True)
class Function:
    """A template function with its parameter and result types.

    `rest` is the type of any number of further arguments, empty for none.
    """

    parameters: tuple[str, ...]
    rest: str
    result: str
    run: Callable[..., Any]

    def __call__(self, *arguments: Any) -> Any:
        """The result as a value of its type."""
        return typed(self.result, self.run(*arguments))

    def type_at(self, place: int) -> str:
        """The type of an argument."""
        return self.parameters[place] if place < len(self.parameters) else self.rest


EXECUTE_TEMPLATE: Final = "string, ...any -> string"
"""The only function that the executor itself must implement."""
Functions = Mapping[str, Function]


def go(signature: str, run: Callable[..., Any]) -> Function:
    """`go("string, ...any -> bool", run)`; `any` is Go's `interface {}`."""
    return Function(*_types(signature), run)


@cache
def _types(signature: str) -> tuple[tuple[str, ...], str, str]:
    taken, _, result = signature.replace("any", ANY).partition("->")
    names = [name.strip() for name in taken.split(",") if name.strip()]
    rest = names.pop().removeprefix("...") if names and names[-1].startswith("...") else ""
    return tuple(names), rest, result.strip()


def typed(name: str, value: Any) -> Any:
    """Convert a plain number or list to a function's result type."""
    if name in ("int", "int64", "uint64") and type(value) is int:
        return whole(value, name)
    if name.startswith("[]") and (value is None or type(value) in (list, tuple)):
        return value if name == f"[]{ANY}" and type(value) is list else Slice(name, value)
    return value


def strings(items: Iterable[str]) -> Slice:
    """A `[]string`."""
    return Slice("[]string", items)
