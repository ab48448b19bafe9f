"""A value in a printed command is quoted by `orch/task/pasting.py`."""

import ast
import re
from pathlib import Path

import orch
from orch.cli.tree import ALIASES, COMMANDS

ROOT = Path(orch.__file__).parent
NOUNS = "|".join(sorted({name.split()[0] for name in (*COMMANDS, *ALIASES)}))
COMMAND = re.compile(rf"(?:(?:^|`|: |\$ |\$\()orch|\{{[\w.]*program\}}) (?:{NOUNS}) [^`\n]*|`-[a-z][^`']*`")
VALUE = re.compile(r"\{(?!shell_word\(|[\w.]*program\}|[A-Z_]+(\.name)?\})")


def unquoted(source):
    """The commands in f-strings that have a value which is neither quoted nor a constant."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.JoinedStr):
            parts = (p.value if isinstance(p, ast.Constant) else f"{{{ast.unparse(p.value)}}}" for p in node.values)
            yield from (command for command in COMMAND.findall("".join(parts)) if VALUE.search(command))


def test_no_printed_command_has_an_unquoted_value():
    sources = {path: path.read_text(encoding="utf-8") for path in ROOT.rglob("*.py")}
    found = [f"{path.relative_to(ROOT)}: {command}" for path, text in sources.items() for command in unquoted(text)]
    assert not found, "Use Call.command_for, shell_command or shell_word:\n" + "\n".join(found)


def test_the_check_finds_an_unquoted_value():
    assert list(unquoted('f"see `{call.program} job status {name}`"')) == ["{call.program} job status {name}"]
    assert not list(unquoted('f"`orch job logs {shell_word(name)}` has the log of {name}"'))
