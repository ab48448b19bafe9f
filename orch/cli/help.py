"""Help for groups and commands, written with click's formatter."""

from __future__ import annotations

import inspect
from typing import Final

from click import HelpFormatter

from orch.cli import tree
from orch.cli.command import COMMON, Command
from orch.cli.examples import EXAMPLES
from orch.cli.flags import Flag

EXAMPLE_WIDTH: Final = 78
"""Help indents examples by two columns."""


def write_first_screen(out: HelpFormatter, program: str) -> None:
    """List the everyday commands by purpose, and say how to see all commands."""
    out.write(f"Usage: {program} <command> [options] [args]\n")
    for title, names in tree.FIRST_SCREEN.items():
        with out.section(title):
            out.write("".join(f"  {name:<9}{tree.COMMANDS[name].line}\n" for name in names))
    out.write(f"\n`{program} <command> -h` shows a command's options, and `{program} --help` all commands.\n")


def write_group(out: HelpFormatter, group: str, program: str) -> None:
    """List the commands of a group, or the top-level commands. Under the name `nomad`, orch's own are left out."""
    start = f"{group} " if group else ""
    names = [name for name in tree.members(group) if program != "nomad" or start + name not in tree.OWN]
    out.write(f"Usage: {program} {start}<command> [options] [args]\n")
    if group:
        out.write(f"\n  {tree.COMMANDS[group].line}.\n")
        sections = {"Commands": names}
    else:
        first = tree.FIRST_SCREEN if program != "nomad" else {}
        names = [name for name in names if not any(name in listed for listed in first.values())]
        sections = {
            **{title: list(listed) for title, listed in first.items()},
            "Common commands": [name for name in tree.COMMON if name in names],
            "More of orch": [name for name in tree.OWN if name in names and name not in tree.COMMON],
            "Other commands": [name for name in names if name not in (*tree.OWN, *tree.COMMON)],
        }
    aliases = tree.NOMAD_ALIASES if program == "nomad" else {}
    for title, listed in sections.items():
        lines = [tree.COMMANDS[aliases.get(start + name, start + name)].line for name in listed]
        _write_list(out, title, list(zip(listed, lines, strict=True)))
    out.write(f"\nRun `{program} {start}<command> -h` for a command's options.\n")


def write_command(out: HelpFormatter, name: str, command: Command, program: str) -> None:
    """Describe a command: usage, description, examples and flags."""
    out.write(f"Usage: {program} {name} {command.usage}".rstrip() + "\n")
    with out.indentation():
        for paragraph in description(command).split("\n\n"):
            out.write_paragraph()
            out.write_text(f"\b\n{paragraph}" if is_preformatted(paragraph) else paragraph)
    if name in EXAMPLES:
        with out.section("Examples"):
            out.write("".join(f"  {line}\n" for line in example_lines(name, program)))
    for title, flags in flag_sections(command).items():
        _write_list(out, title, [flag_row(flag) for flag in flags])
    _write_list(out, "General options", [flag_row(flag) for flag in command.flags if flag in COMMON])


def _write_list(out: HelpFormatter, title: str, rows: list[tuple[str, str]]) -> None:
    if rows:
        with out.section(title):
            out.write_dl(rows, col_max=26)


def description(command: Command) -> str:
    """A command's docstring."""
    return inspect.cleandoc(command.run.__doc__ or "")


def is_preformatted(paragraph: str) -> bool:
    """Whether a paragraph of a docstring has indented lines, and must not be rewrapped."""
    return any(line.startswith(" ") for line in paragraph.splitlines())


def flag_sections(command: Command) -> dict[str, list[Flag]]:
    """The flags that a command's help lists, other than the general options, by heading."""
    sections: dict[str, list[Flag]] = {}
    for flag in command.flags:
        if flag not in COMMON and not flag.is_ignored:
            sections.setdefault(flag.section, []).append(flag)
    return {title: sorted(flags, key=lambda flag: flag.name) for title, flags in sections.items()}


def example_lines(name: str, program: str) -> list[str]:
    """A command's examples as shell lines with aligned comments, which move above lines that would be too wide."""
    lines = [(f"{program} {name} {words}".rstrip(), comment) for words, comment in EXAMPLES.get(name, ())]
    width = max((len(line) for line, _ in lines), default=0)
    aligned = [f"{line.ljust(width)}  # {comment}" for line, comment in lines]
    if all(len(one) <= EXAMPLE_WIDTH for one in aligned):
        return aligned
    return [text for line, comment in lines for text in (f"# {comment}", line)]


def flag_row(flag: Flag) -> tuple[str, str]:
    """A flag's spelling, and its help with the default value."""
    default = "true" if flag.default is True else flag.default
    has_default = flag.default not in ("", False, (), -1)
    spelling = f"-{flag.name}=<{flag.value}>" if flag.value else f"-{flag.name}"
    return spelling, flag.help + (f" Default: {default}." if has_default else "")
