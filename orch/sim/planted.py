"""Injects a bug into the real code for the duration of a `with` block."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Mutant:
    """One injected bug: `owner.attribute` becomes `make(the original)`."""

    name: str
    owner: Any
    attribute: str
    make: Callable[[Any], Any]

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Apply the mutant inside the block."""
        original = self.owner.__dict__[self.attribute]
        setattr(self.owner, self.attribute, self.make(original))
        try:
            yield
        finally:
            setattr(self.owner, self.attribute, original)


def always(value: object) -> Callable[[Any], Any]:
    """The function always returns the same value."""
    return lambda _: lambda *args, **kwargs: value


def then(action: Callable[..., None]) -> Callable[[Any], Any]:
    """A mutation that runs `action` after the original function."""

    def make(original: Callable[..., Any]) -> Callable[..., Any]:
        def mutated(*args: Any, **kwargs: Any) -> Any:
            result = original(*args, **kwargs)
            action(*args, **kwargs)
            return result

        return mutated

    return make


def first(action: Callable[..., None]) -> Callable[[Any], Any]:
    """A mutation that runs `action` before the original function."""

    def make(original: Callable[..., Any]) -> Callable[..., Any]:
        def mutated(*args: Any, **kwargs: Any) -> Any:
            action(*args, **kwargs)
            return original(*args, **kwargs)

        return mutated

    return make


def instead(function: Callable[..., Any]) -> Callable[[Any], Any]:
    """A mutation that replaces the original function with `function`."""
    return lambda _: function


def altered(change: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """The function's result is altered."""
    return lambda original: lambda *args, **kwargs: change(original(*args, **kwargs))


def called_with(**fixed: object) -> Callable[[Any], Any]:
    """The function is always called with these keyword arguments."""
    return lambda original: lambda *args, **kwargs: original(*args, **{**kwargs, **fixed})
