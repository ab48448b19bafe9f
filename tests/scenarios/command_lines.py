"""Finds the flags that a scenario's script or a Python test passes to each command.

Words are resolved by the CLI's own tree and flag parser. So a flag counts only for the command that receives it, and
not as another flag's value, as an argument of a task's program, or inside quoted text.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Sequence
from typing import Final

from orch.cli import tree
from orch.cli.command import load
from orch.cli.flags import HelpRequested, divide

Pair = tuple[str, str]
"""A command and one of its flags."""

_QUOTED: Final = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*\"""", re.S)
_SUBSTITUTION: Final = re.compile(r"\$\(([^()]*)\)")
_CALL: Final = re.compile(r"\s*(?:(?:do|then|else|\{|\w+=\S*)\s+)*(?:n|code|quiet)\s(.*)")
_UNKNOWN: Final = "?"
"""Stands for a word whose value is not in the source."""


def declared_name(name: str) -> str:
    """The longest name of a command: `stop` and `job stop` have one declaration."""
    return max((one for one, entry in tree.COMMANDS.items() if entry.target == tree.COMMANDS[name].target), key=len)


def pairs_of(words: Sequence[str]) -> set[Pair]:
    """The pairs in one command line."""
    name, rest = tree.find(tuple(words))
    if name not in tree.COMMANDS or tree.is_group(name):
        return set()
    command = load(name)
    known = {flag.name: flag for flag in command.flags}
    try:
        line = divide(known, command.rewrite(rest), command.forwards)
    except HelpRequested:
        return set()
    given = (word[2:].partition("=")[0] for word in line.flags)
    return {(declared_name(name), flag) for flag in given if flag in known}


def in_script(script: str) -> set[Pair]:
    """The pairs in the calls of `n`, `code` and `quiet`. A flag that comes from a shell variable is not found."""
    text, parts = _QUOTED.sub(_UNKNOWN, script), []
    while inner := _SUBSTITUTION.findall(text):
        parts += inner
        text = _SUBSTITUTION.sub(_UNKNOWN, text)
    calls = (_CALL.fullmatch(one) for one in re.split(r"[;|&\n()]", "\n".join((text, *parts))))
    return {pair for call in calls if call for pair in pairs_of(call[1].split())}


def commands_in(node: ast.AST) -> set[str]:
    """The commands with which the code's calls, lists and tuples of words start."""
    names = (tree.find(tuple(words))[0] for words in _word_lists(node))
    return {declared_name(name) for name in names if name in tree.COMMANDS and not tree.is_group(name)}


def flags_in(node: ast.AST) -> set[str]:
    """The flags in the code's strings that start with a flag."""
    strings = (one.value for one in ast.walk(node) if isinstance(one, ast.Constant) and isinstance(one.value, str))
    return {name for text in strings if text.startswith("-") for name in re.findall(r"(?:^| )--?([\w-]+)", text)}


def _word_lists(root: ast.AST) -> Iterator[list[str]]:
    for node in ast.walk(root):
        if isinstance(node, ast.Call | ast.List | ast.Tuple):
            words = [_text(item) for item in (node.args if isinstance(node, ast.Call) else node.elts)]
            yield words[next((at for at, word in enumerate(words) if word not in (_UNKNOWN, "orch", "")), 0) :]


def _text(node: ast.expr) -> str:
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else _UNKNOWN
