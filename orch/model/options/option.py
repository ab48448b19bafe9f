"""The declaration of an option, and what follows from a set of declarations."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass, replace
from difflib import get_close_matches
from typing import Any

from orch.model.options.kinds import SWITCH, Read


@dataclass(frozen=True)
class Option[T]:
    """An option. Its value is stored as text, and parsed where it is used."""

    name: str
    kind: Callable[[str], T]
    default_text: str
    """Empty if the option has no default, or if `help` describes the default."""
    help: str
    """What the option does, in Markdown."""
    _: KW_ONLY
    nomad: tuple[str, ...] = ()
    """The keys of Nomad's agent configuration for this option, where they do not follow from `name`."""
    may_be_empty: bool = False
    """Whether an empty value stands for the default."""
    is_private: bool = False
    """Whether the value may be the path of secrets or of tenants' data, which tasks and other users must not see."""

    @property
    def default(self) -> T:
        return self.kind(self.default_text)

    def read(self, text: str) -> T:
        """Parse a value. Raises: ValueError that says what is allowed."""
        return self.default if self.may_be_empty and not text else self.kind(text)

    def text(self, options: Mapping[str, object]) -> str:
        """The value in these options as it was written, or the default."""
        return str(options.get(self.name, self.default_text))

    def of(self, options: Mapping[str, object]) -> T:
        """The value in these options, or the default. Raises: ValueError."""
        return self.read(self.text(options))

    def given(self, options: Mapping[str, object]) -> T | None:
        """The value in these options; None if the option is not set. Raises: ValueError."""
        return self.of(options) if self.name in options else None

    def copy(self, prefix: str, description: str) -> Option[T]:
        """The same option for another driver. `prefix` replaces the first part of the name."""
        return replace(self, name=f"{prefix}.{self.name.partition('.')[2]}", help=description, nomad=())


def switch(name: str, default_text: str, description: str, *, nomad: tuple[str, ...] = ()) -> Option[bool]:
    """A boolean option whose value may be empty."""
    return Option(name, SWITCH, default_text, description, nomad=nomad, may_be_empty=True)


def declared(*scopes: Mapping[str, object]) -> dict[str, Option[Any]]:
    """The options among the variables of modules, alone or in tuples, by name."""
    values = (value for scope in scopes for value in scope.values())
    found = (one for value in values for one in (value if isinstance(value, tuple) else (value,)))
    return {one.name: one for one in found if isinstance(one, Option)}


def renamed(options: Mapping[str, str], old: str, new: str) -> dict[str, str]:
    """The options whose names start with `old`, with `new` in its place."""
    return {new + name.removeprefix(old): value for name, value in options.items() if name.startswith(old)}


def invalid(
    options: Mapping[str, str], parser_of: Callable[[str], Read | None], names: Iterable[str], scope: str
) -> Iterator[str]:
    """Unknown options and invalid values, a sentence each. `scope` is `server` or `node`."""
    for name, value in options.items():
        if (read := parser_of(name)) is None:
            near = get_close_matches(name, names, 1)
            hint = f'; did you mean "{near[0]}"?' if near else f"; there are {', '.join(sorted(names))}"
            yield f'unknown {scope} option "{name}"{hint}'
            continue
        try:
            read(str(value))
        except ValueError as allowed:
            yield f'the {"server option" if scope == "server" else "option"} {name} must be {allowed}, not "{value}"'
