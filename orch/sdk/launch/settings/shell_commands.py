"""Finds the commands in a shell script, for the checks before a run queues. Nothing is expanded or run."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import dropwhile, groupby, pairwise
from pathlib import Path
from typing import Final

from orch.task.user_text import NotText, decode_text

SCRIPT_BYTES: Final = 4 << 20
"""Slurm's limit for a script."""
_INTERPRETER: Final = re.compile(r"(ba|z|k|da|t?c)?sh|python[\d.]*")
_BEFORE_PROGRAM: Final = re.compile(r"if|then|else|elif|do|while|time|exec|command|[{!]|\w+=.*", re.DOTALL)
_HERE_DOCUMENT: Final = re.compile(r"""(?<!<)<<-?\s*["'\\]?([A-Za-z_]\w*)""")


def script_of(words: Sequence[str]) -> str:
    """The file that a command runs, also after `env NAME=VALUE` and after an interpreter; empty for `-c` and `-m`."""
    program, *rest = list(dropwhile(re.compile(r"env|\w+=.*", re.DOTALL).fullmatch, map(str, words))) or [""]
    if not _INTERPRETER.fullmatch(Path(program).name):
        return program
    for previous, word in pairwise(["", *rest]):
        if word == "-m" or is_code_flag(word):
            break
        if not word.startswith("-") and not re.fullmatch(r"-[a-z]*o|-[WX]", previous):
            return word
    return ""


def is_code_flag(word: str) -> bool:
    """Whether an interpreter's option is `-c`, also among other letters, as in `bash -lc`."""
    return bool(re.fullmatch(r"-[a-z]*c[a-z]*", word))


def is_shell_script(name: str, text: str) -> bool:
    return not name.endswith(".py") and not re.match(r"#!.*\b(python|perl|Rscript|julia)", text)


def script_text(path: Path, limit: int = SCRIPT_BYTES) -> str:
    """Empty for what is no file, or is a compiled program."""
    with suppress(OSError, ValueError):
        if path.is_file():  # reading a pipe would take the program's input
            with path.open("rb") as file:
                data = file.read(limit)
            try:
                text = decode_text(data, path)
            except NotText:  # a shell reads bytes, and does not mind a comment in another encoding
                text = data.decode(errors="replace")
            return "" if "\0" in text else text
    return ""


def simple_commands(text: str) -> Iterator[tuple[int, list[str]]]:
    """The words of each command from its program on, with the number of its first line."""
    pending, start, end_of_document = "", 0, ""
    for number, line in enumerate(re.split(r"\r\n|\r|\n", text), 1):
        if end_of_document:
            end_of_document = "" if line.strip() == end_of_document else end_of_document
            continue
        if not pending and line.lstrip().startswith("#"):
            continue
        start = start if pending else number
        pending += line.removesuffix("\\")
        if line.endswith("\\"):
            continue
        if document := _HERE_DOCUMENT.search(pending):
            end_of_document = document[1]
        yield from ((start, words) for words in _commands_of(pending))
        pending = ""


def _commands_of(line: str) -> Iterator[list[str]]:
    lexer = shlex.shlex(line, posix=True, punctuation_chars=";&|()")
    lexer.whitespace_split = True
    tokens = []
    with suppress(ValueError):  # a quote that ends in a later line
        for token in lexer:
            tokens.append(token)
    for is_operator, group in groupby(tokens, key=lambda token: bool(token) and not token.strip(";&|()")):
        if not is_operator and (words := list(dropwhile(_BEFORE_PROGRAM.fullmatch, group))):
            yield words
