"""Go-style flags on click's parser: `-name value`, `-name=value`, with one dash or two.

click reads `-json` as four short options and rejects `-diff=false`, so `normalize` first rewrites every flag as
`--name=value`. A switch takes a value only after `=`, so `-detach job.hcl` works. After the first argument only the
command's own flags count as flags. After `--`, or after the first argument of a command that runs another program,
nothing does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import click

from orch.cli.failure import Failure

TRUE: Final = frozenset(("1", "t", "T", "true", "TRUE", "True"))
FALSE: Final = frozenset(("0", "f", "F", "false", "FALSE", "False"))
HELP: Final = ("-h", "-help", "--h", "--help")

Rewrite = Callable[[Sequence[str]], list[str]]
"""Changes a command line before it is parsed."""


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
    is_leading: bool = False
    """After the first argument this word is an argument, because scripts have flags of the same name."""
    section: str = "Options"
    """The heading under which help lists the flag."""


class Parsed(NamedTuple):
    """The value of every flag by name, the flags that were given, and the arguments."""

    flags: dict[str, Any]
    given: frozenset[str]
    arguments: tuple[str, ...]


class HelpRequested(Failure):
    """The command line contains `-h` or `-help`."""


def normalize(known: Mapping[str, Flag], words: Sequence[str], *, forwards: bool = False) -> list[str]:
    """The command line as `--name=value ... -- arguments`. Raises: HelpRequested."""
    flags: list[str] = []
    arguments: list[str] = []
    rest = iter(words)
    for word in rest:
        name, equals, text = word.removeprefix("-").removeprefix("-").partition("=")
        is_flag = word.startswith("-") and name[:1] not in ("", "-")
        if word == "--":
            break
        if word in HELP:
            raise HelpRequested
        if not is_flag or (arguments and (name not in known or known[name].is_leading)):
            arguments.append(word)
            if forwards:
                break
        elif equals or name not in known:
            flags.append(f"--{name}={text}")
        elif isinstance(known[name].default, bool):
            flags.append(f"--{name}=true")
        elif (value := next(rest, None)) is not None:
            flags.append(f"--{name}={value}")
        else:
            return [*flags, f"--{name}"]  # click reports the missing value
    return [*flags, "--", *arguments, *rest]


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
        self, name: str, flags: Iterable[Flag], *, forwards: bool = False, rewrite: Rewrite = list, **settings: Any
    ) -> None:
        self.rewrite = rewrite
        self.flags = {flag.name: flag for flag in flags}
        self.forwards = forwards
        options = [_option(number, flag) for number, flag in enumerate(self.flags.values())]
        arguments = click.Argument(["arguments"], nargs=-1, type=click.UNPROCESSED)
        super().__init__(name, params=[*options, arguments], add_help_option=False, **settings)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Raises: Failure for an unknown flag or an invalid value."""
        try:
            return super().parse_args(ctx, normalize(self.flags, self.rewrite(args), forwards=self.forwards))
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
        return Parsed(defaults | given, frozenset(given), tuple(context.params["arguments"]))


def parse(known: Iterable[Flag], words: Sequence[str], *, forwards: bool = False) -> Parsed:
    """Parse a command line without running a command. Raises: Failure."""
    command = FlagCommand("", known, forwards=forwards)
    return command.parsed(command.make_context("", list(words)))


def nearest(word: str, known: Iterable[str]) -> str:
    """The known word that is closest to a misspelled word; empty if none is close."""
    from difflib import get_close_matches  # only needed for errors

    return next(iter(get_close_matches(word, list(known), 1, 0.6)), "")
