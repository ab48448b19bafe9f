"""The command tree as click groups and commands. A command's module is imported only when the command is resolved."""

from __future__ import annotations

import sys
from typing import Final

import click

from orch.cli import tree
from orch.cli.command import COMMON, Call, load
from orch.cli.display.terminal import Output
from orch.cli.failure import Failure
from orch.cli.flags import HELP, FlagCommand, HelpRequested, nearest
from orch.model.errors import OrchError

UNKNOWN_COMMAND: Final = 127
WANTS_ALL: Final = "orch.wants_all_commands"
"""A key of click's context: the help was requested with `--help`, not with `-h`."""


def node(name: str) -> Group | Leaf | Unsupported:
    """The click object for a name in the tree; the empty name is the root."""
    if name in tree.UNSUPPORTED:
        return Unsupported(name)
    return Group(name) if not name or tree.is_group(name) else Leaf(name)


def program_of(context: click.Context) -> str:
    """The name under which the program runs."""
    return context.find_root().info_name or "orch"


def _show_help(context: click.Context, code: int = 0) -> None:
    Output(sys.stdout).write(context.get_help() + "\n")
    context.exit(code)


class Group(click.Group):
    """The root, or a group such as `job`."""

    def __init__(self, name: str) -> None:
        super().__init__(name, add_help_option=False, no_args_is_help=False)
        self.path = name

    def list_commands(self, ctx: click.Context) -> list[str]:
        return tree.members(self.path)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name, rest = tree.find((*self.path.split(), cmd_name))
        return None if rest else node(name)

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str, click.Command, list[str]]:
        """Resolve all levels at once, because `monitor` is a command and also has a subcommand."""
        name, rest = tree.find((*self.path.split(), *args), program_of(ctx))
        return name.removeprefix(self.path).strip(), node(name), list(rest)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Print the group's help unless the arguments name a subcommand."""
        if ctx.resilient_parsing or tree.find((*self.path.split(), *args))[0] != self.path:
            return super().parse_args(ctx, args)
        ctx.meta[WANTS_ALL] = bool(args) and args[0].endswith("-help")
        if args and args[0] in HELP:
            _show_help(ctx)
        if not args or program_of(ctx) == "nomad":
            Output(sys.stdout).write(ctx.get_help() + "\n")
        text = ""
        if args:
            synonyms = {} if self.path or program_of(ctx) == "nomad" else tree.SYNONYMS
            near = synonyms.get(args[0]) or nearest(args[0], self.list_commands(ctx))
            flag = "--help" if synonyms else "-h"
            text = f"{ctx.command_path} has no command {args[0]!r}." + (
                f" Did you mean {near!r}?" if near else f" `{ctx.command_path} {flag}` lists the commands."
            )
        raise Failure(text, code=1 if self.path else UNKNOWN_COMMAND)

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        from orch.cli.help import write_first_screen, write_group

        if self.path or ctx.meta.get(WANTS_ALL) or program_of(ctx) == "nomad":
            write_group(formatter, self.path, program_of(ctx))
        else:
            write_first_screen(formatter, program_of(ctx))


class Leaf(FlagCommand):
    """A command that runs."""

    def __init__(self, name: str) -> None:
        self.path = name
        self.command = load(name)
        # Wrapper scripts add the general options to every Nomad command, including those that need no server.
        general = () if name in tree.OWN else COMMON
        super().__init__(
            name, (*general, *self.command.flags), forwards=self.command.forwards, rewrite=self.command.rewrite
        )

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except HelpRequested:
            if self.command.brief_help and "-h" in args:
                Output(sys.stdout).write(self.command.brief_help(program_of(ctx)))
                ctx.exit()
            _show_help(ctx)
            raise
        except Failure as error:
            raise Failure(str(error), code=self.command.failure_code or error.code) from error

    def invoke(self, ctx: click.Context) -> int:
        call = Call(self.path, self.parsed(ctx), program_of(ctx), failure_code=self.command.failure_code)
        try:
            return self._run(call)
        except OrchError as error:
            if call.failure_code is None:
                raise
            text = str(error) if isinstance(error, Failure) else f"Error: {error}"
            raise Failure(text, code=call.failure_code) from error

    def _run(self, call: Call) -> int:
        least, most = self.command.takes
        if not least <= len(call.args) <= most:
            problem = "Too few arguments" if len(call.args) < least else "Too many arguments"
            raise call.usage_error(f"{problem}. Usage: {call.program} {call.name} {self.command.usage}")
        for flag in self.flags.values():
            if call.has(flag.name) and flag.is_ignored:
                call.warn(f"Warning: -{flag.name} has no effect: {flag.help}")
            elif call.has(flag.name) and flag.needs and not call.parsed.flags.get(flag.needs, True):
                call.warn(f"Warning: -{flag.name} has no effect without -{flag.needs}.")
        try:
            code = self.command.run(call) or 0
        except OrchError as error:
            from orch.cli import advice  # it loads the API's requests, which local commands do not need

            if not (line := advice.for_error(call, error)):
                raise
            if isinstance(error, Failure):
                raise Failure(f"{error}\n{line}", code=error.code) from error
            raise Failure(f"Error: {error}\n{line}") from error
        if call.parsed.flags.get("ui") and not call.has_opened_page and not code:
            call.warn("Warning: -ui has no effect: this output has no page in the web UI.")
        return code

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        from orch.cli.help import write_command

        write_command(formatter, self.path, self.command, program_of(ctx))


class Unsupported(click.Command):
    """A Nomad command, or a group of commands, that orch does not implement. It fails whatever its arguments are."""

    def __init__(self, name: str) -> None:
        super().__init__(name, hidden=True, add_help_option=False)
        self.path = name

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return []

    def invoke(self, ctx: click.Context) -> None:
        raise Failure(f"orch does not support `{self.path}`: {tree.UNSUPPORTED[self.path]}")
