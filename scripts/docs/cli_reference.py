"""Render the CLI reference as Markdown from the command tree. Run it to print the page."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping

from orch.cli import tree
from orch.cli.command import COMMON, load
from orch.cli.help import description, example_lines, flag_row, flag_sections, is_preformatted

INTRODUCTION = """# CLI reference

`orch <command> -help` prints a command's text with all of its options. This page describes a repeated option once.

Flags take one dash or two, and a value as `-name value` or `-name=value`. A boolean flag takes a value only as
`-name=false`. Everything after `--` is an argument. Each `NOMAD_` variable of the general options also has an `ORCH_`
form, which takes precedence. A command exits 0 on success and 1 on an error unless its description says otherwise; an
unknown top-level command exits 127.

Control characters in names, tags and events are printed as escapes such as `\\x1b`. Task logs, `alloc fs` contents and
exec sessions are passed through unchanged. Documents and values (`-t`, `var get -item`, `job inspect -hcl`) are exact
when piped, and escaped on a terminal."""
SHARED_FROM = 6
"""An option is described under "Shared options" if this many commands have it with the same help."""
ALIKE_FROM = 3
"""A command refers to `MAIN_COMMAND`, or to an earlier command, that describes this many of its options."""
MAIN_COMMAND = "run"

Row = tuple[str, str]
"""An option's spelling and its help."""


def render() -> str:
    """The whole page."""
    return "\n\n".join(_sections()) + "\n"


def _sections() -> Iterator[str]:
    names = list(_walk(""))
    yield INTRODUCTION
    yield _table(("Command", "Summary"), ((_link(name), _text(tree.COMMANDS[name].line)) for name in tree.members("")))
    yield "## General options\n\nEvery command that contacts a server takes these options."
    yield _options(map(flag_row, COMMON))
    shared = _shared_rows(name for name in names if not tree.is_group(name))
    yield "## Shared options\n\nA command takes these options if its section lists them."
    yield _options(shared)
    references = _references([name for name in names if not tree.is_group(name)], shared)
    for name in names:
        yield f"{'###' if ' ' in name else '##'} {name}"
        if tree.is_group(name):
            yield f"{_text(tree.COMMANDS[name].line)}."
        else:
            yield from _command(name, {**references[name], "[Shared options](#shared-options)": shared})
    yield "## Aliases"
    aliases = sorted((alias, name) for alias, name in tree.ALIASES.items() if name in names)
    yield _table(("Alias", "Command"), ((f"`{alias}`", _link(name)) for alias, name in aliases))
    yield "## Unsupported commands\n\nThese Nomad commands print the reason and exit 1."
    yield _table(("Command", "Reason"), ((f"`{name}`", _text(why)) for name, why in sorted(tree.UNSUPPORTED.items())))


def _walk(group: str) -> Iterator[str]:
    for member in tree.members(group):
        name = f"{group} {member}".strip()
        yield name
        yield from _walk(name)


def _rows(name: str) -> list[Row]:
    return [flag_row(flag) for flags in flag_sections(load(name)).values() for flag in flags]


def _shared_rows(names: Iterable[str]) -> list[Row]:
    """A spelling with several meanings, such as `-json`, is shared only in its most common meaning."""
    counts = Counter(row for name in names for row in _rows(name))
    shared: dict[str, str] = {}
    for (spelling, text), count in counts.most_common():
        if count >= SHARED_FROM:
            shared.setdefault(spelling, text)
    return sorted(shared.items())


def _references(names: Iterable[str], shared: Collection[Row]) -> dict[str, dict[str, set[Row]]]:
    """For each command, the options that other commands' sections describe, by the words that refer to each section."""
    own_rows: dict[str, set[Row]] = {}
    references: dict[str, dict[str, set[Row]]] = {}
    for name in dict.fromkeys((MAIN_COMMAND, *names)):
        rows = set(_rows(name)).difference(shared)
        references[name] = {}
        while alike := _most_alike(rows, own_rows):
            references[name][f"As for {_link(alike)}"] = rows & own_rows[alike]
            rows -= own_rows[alike]
        own_rows[name] = rows
    return references


def _most_alike(rows: set[Row], own_rows: Mapping[str, set[Row]]) -> str:
    """The command whose section describes most of these options, or nothing if it describes too few."""
    best = max(own_rows, key=lambda name: len(rows & own_rows[name]), default="")
    return best if best and len(rows & own_rows[best]) >= ALIKE_FROM else ""


def _command(name: str, described: Mapping[str, Collection[Row]]) -> Iterator[str]:
    """`described` has the options that other sections describe, by the words that refer to each section."""
    command = load(name)
    yield _code("text", f"orch {name} {command.usage}".rstrip())
    for paragraph in description(command).split("\n\n"):
        yield _code("text", paragraph) if is_preformatted(paragraph) else _text(paragraph)
    sections = flag_sections(command)
    for title, flags in sections.items():
        rows = [row for row in map(flag_row, flags) if not any(row in others for others in described.values())]
        if rows and len(sections) > 1:
            yield f"{title}:"
        if rows:
            yield _options(rows)
    remaining = _rows(name)
    for reference, others in described.items():
        if same := sorted(_spelling(row) for row in remaining if row in others):
            yield f"{reference}: {', '.join(same)}."
        remaining = [row for row in remaining if row not in others]
    if ignored := [f"`-{flag.name}`" for flag in command.flags if flag.is_ignored]:
        yield f"Accepted for compatibility, with a warning and no effect: {', '.join(ignored)}."
    if examples := example_lines(name, "orch"):
        yield _code("bash", "\n".join(examples))


def _options(rows: Iterable[Row]) -> str:
    return _table(("Option", "Description"), ((_spelling(row), _text(row[1])) for row in rows))


def _spelling(row: Row) -> str:
    return f"`{row[0].replace('|', '/')}`"


def _table(head: tuple[str, str], rows: Iterable[tuple[str, str]]) -> str:
    return "\n".join(f"| {first} | {second} |" for first, second in (head, ("---", "---"), *rows))


def _link(name: str) -> str:
    return f"[`{name}`](#{name.replace(' ', '-')})"


def _code(language: str, text: str) -> str:
    return f"```{language}\n{text}\n```"


def _text(text: str) -> str:
    """Help text as one line of Markdown: markup characters outside backticks are escaped."""
    escapes = {"<": "&lt;", "|": "&#124;", "*": "\\*", "[": "\\["}
    return re.sub(r"`[^`]*`|[<|*\[]", lambda found: escapes.get(found[0], found[0]), " ".join(text.split()))


if __name__ == "__main__":
    print(render(), end="")
