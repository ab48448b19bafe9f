"""Go-style flags on click's parser: `-name value`, `-name=value`, with one dash or two.

click reads `-json` as four short options and rejects `-diff=false`, so `divide` first rewrites every flag as
`--name=value`. A switch takes a value only after `=`, so `-detach job.hcl` works. After the first argument only the
command's own flags count as flags. After `--`, or after the name of a program that the command runs, nothing does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import click

from orch.cli.failure import Failure

TRUE: Final = frozenset(("1", "t", "T", "true", "TRUE", "True"))
FALSE: Final = frozenset(("0", "f", "F", "false", "FALSE", "False"))
HELP: Final = ("-h", "-help", "--h", "--help")
_LINE: Final = "orch.line"
"""The key of the `Line` in click's context."""

Rewrite = Callable[[Sequence[str]], list[str]]
"""Changes a command line before it is parsed."""
Forwards = Callable[[Sequence[str]], bool]
"""Given the arguments so far, whether all further words are a program's."""


class Flag(NamedTuple):
    """One flag. The type of `default` is the flag's type: bool, int, str, or a tuple for a repeatable flag."""

    name: str
    help: str
    default: Any = False
    value: str = ""
    """Placeholder for the value in help."""
    needs: str = ""
    """Another flag without which this flag has no effect."""
    is_ignored: bool = False
    """Accepted only for compatibility: hidden from help, and `help` is printed as the reason when it is given."""
    section: str = "Options"
    """The heading under which help lists the flag."""


class Line(NamedTuple):
    """A command line, divided where its flags end."""

    own: tuple[str, ...] = ()
    """The words in which flags count, as they were typed, with the `--` that ends them."""
    rest: tuple[str, ...] = ()
    """The words from the program on, or after `--`."""
    flags: tuple[str, ...] = ()
    """The flags of `own`, as `--name=value`. A last flag that lacks its value has no `=`."""
    arguments: tuple[str, ...] = ()
    """The arguments of `own`."""

    @property
    def has_separator(self) -> bool:
        """Whether `--` ends the flags."""
        return self.own[-1:] == ("--",)


class Parsed(NamedTuple):
    """The value of every flag by name, the flags that were given, the arguments, and the line that they come from."""

    flags: dict[str, Any]
    given: frozenset[str]
    arguments: tuple[str, ...]
    line: Line = Line()


class HelpRequested(Failure):
    """The command line contains `-h` or `-help`."""


def never(arguments: Sequence[str]) -> bool:
    """The `Forwards` of a command that runs no program."""
    return False


def from_first(arguments: Sequence[str]) -> bool:
    """The `Forwards` of a command whose flags end at its first argument."""
    return True


def divide(known: Mapping[str, Flag], words: Sequence[str], forwards: Forwards = never) -> Line:
    """Find the flags of a command line. Raises: HelpRequested."""
    flags: list[str] = []
    arguments: list[str] = []
    end = len(words)
    numbered = enumerate(words)
    for position, word in numbered:
        name, equals, text = word.removeprefix("-").removeprefix("-").partition("=")
        is_flag = word.startswith("-") and name[:1] not in ("", "-")
        if word == "--":
            end = position + 1
            break
        if word in HELP:
            raise HelpRequested
        if not is_flag or (arguments and name not in known):
            if forwards([*arguments, word]):
                end = position
                break
            arguments.append(word)
        elif equals or name not in known:
            flags.append(f"--{name}={text}")
        elif isinstance(known[name].default, bool):
            flags.append(f"--{name}=true")
        elif following := next(numbered, None):
            flags.append(f"--{name}={following[1]}")
        else:
            flags.append(f"--{name}")
    return Line(tuple(words[:end]), tuple(words[end:]), tuple(flags), tuple(arguments))


def _for_click(line: Line) -> list[str]:
    if line.flags and "=" not in line.flags[-1]:
        return list(line.flags)  # click reports the missing value
    return [*line.flags, "--", *line.arguments, *line.rest]


def boolean(name: str, text: str) -> bool:
    """The value of a boolean flag. Raises: Failure."""
    if text not in TRUE | FALSE:
        raise Failure(f'invalid boolean value "{text}" for -{name}: use true or false')
    return text in TRUE


def integer(name: str, text: str) -> int:
    """The value of an integer flag. Raises: Failure."""
    try:
        return int(text, 0)
    except ValueError:
        raise Failure(f'invalid value "{text}" for flag -{name}: expected an integer') from None


def _option(number: int, flag: Flag) -> click.Option:
    def convert(context: click.Context, parameter: click.Parameter, strings: tuple[str, ...]) -> Any:
        if not strings or isinstance(flag.default, tuple):
            return strings or None
        if isinstance(flag.default, int):
            read = boolean if isinstance(flag.default, bool) else integer
            return [read(flag.name, text) for text in strings][-1]
        return strings[-1]

    return click.Option([f"--{flag.name}", f"flag_{number}"], multiple=True, type=click.UNPROCESSED, callback=convert)


class FlagCommand(click.Command):
    """A click command that takes Go-style flags. Of two flags with the same name, the later one counts."""

    def __init__(
        self, name: str, flags: Iterable[Flag], *, forwards: Forwards = never, rewrite: Rewrite = list, **settings: Any
    ) -> None:
        self.rewrite = rewrite
        self.flags = {flag.name: flag for flag in flags}
        self.forwards = forwards
        options = [_option(number, flag) for number, flag in enumerate(self.flags.values())]
        arguments = click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)
        super().__init__(name, params=[*options, arguments], add_help_option=False, **settings)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Raises: Failure for an unknown flag or an invalid value."""
        line = ctx.meta[_LINE] = divide(self.flags, self.rewrite(args), self.forwards)
        try:
            return super().parse_args(ctx, _for_click(line))
        except click.NoSuchOption as error:
            name = error.option_name.removeprefix("--")
            hint = f" (did you mean -{near}?)" if (near := nearest(name, self.flags)) else ""
            raise Failure(f"unknown flag -{name}{hint}") from None
        except click.BadOptionUsage as error:
            raise Failure(f"the flag {error.option_name[1:]} needs a value") from None

    def parsed(self, context: click.Context) -> Parsed:
        """The values that click parsed, by flag name."""
        found = {name: context.params[f"flag_{number}"] for number, name in enumerate(self.flags)}
        given = {name: value for name, value in found.items() if value is not None}
        defaults = {name: flag.default for name, flag in self.flags.items()}
        return Parsed(defaults | given, frozenset(given), tuple(context.params["arguments"]), context.meta[_LINE])


def parse(known: Iterable[Flag], words: Sequence[str], *, forwards: Forwards = never) -> Parsed:
    """Parse a command line without running a command. Raises: Failure."""
    command = FlagCommand("", known, forwards=forwards)
    return command.parsed(command.make_context("", list(words)))


def nearest(word: str, known: Iterable[str]) -> str:
    """The known word that is closest to a misspelled word; empty if none is close."""
    from difflib import get_close_matches  # only needed for errors

    return next(iter(get_close_matches(word, list(known), 1, 0.6)), "")
