"""Reads options as sbatch and srun do, with the rules of `getopt_long`. No I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple


class Unsupported(Exception):
    """Slurm would reject this, or orch cannot do what Slurm would do."""


class Option(NamedTuple):
    """`name` is the long name. `position` is that of the option's first word."""

    name: str
    value: str
    position: int


class Grammar(NamedTuple):
    """A switch has no value, or one after `=`. All other long names need a value."""

    names: frozenset[str]
    switches: frozenset[str]
    letters: Mapping[str, str]


class BadOption(Unsupported):
    """The word at `position` is no option of the program, or lacks its value."""

    def __init__(self, message: str, position: int) -> None:
        super().__init__(message)
        self.position = position


_SYNONYMS = {
    "tasks": "ntasks",
    "tasks-per-node": "ntasks-per-node",
    "workdir": "chdir",
    "cluster": "clusters",
    "cpu_bind": "cpu-bind",
    "mem_bind": "mem-bind",
}


def parse_options(words: Sequence[str], grammar: Grammar) -> tuple[list[Option], int]:
    """The options, and the position of the first word after them. Raises: BadOption."""
    options = []
    position = 0
    while position < len(words) and words[position].startswith("-") and words[position] != "-":
        word, start = words[position], position
        position += 1
        if word == "--":
            break
        for name, value in _spelled(word, grammar, start):
            if value is None and name not in grammar.switches:
                if position == len(words):
                    raise BadOption(f"--{name} needs a value", start)
                options.append(Option(name, words[position], start))
                position += 1
            else:
                options.append(Option(name, value or "", start))
    return options, position


def _spelled(word: str, grammar: Grammar, position: int) -> list[tuple[str, str | None]]:
    """The long names in one word, each with its value if the word has that too."""
    if word.startswith("--"):
        start, equals, value = word[2:].partition("=")
        return [(_completed(start, grammar, position), value if equals else None)]
    spelled: list[tuple[str, str | None]] = []
    for end, letter in enumerate(word[1:], 2):
        if letter not in grammar.letters:
            raise BadOption(f"-{letter} is not a known option", position)
        name, rest = grammar.letters[letter], word[end:]
        if name not in grammar.switches or rest.isdecimal():
            return [*spelled, (name, rest or None)]
        spelled.append((name, None))
    return spelled


def _completed(start: str, grammar: Grammar, position: int) -> str:
    spellings = {name: name for name in grammar.names}
    spellings.update((synonym, name) for synonym, name in _SYNONYMS.items() if name in grammar.names)
    if start in spellings:
        return spellings[start]
    names = sorted({name for spelling, name in spellings.items() if start and spelling.startswith(start)})
    if len(names) == 1:
        return names[0]
    problem = f"is short for several options: --{', --'.join(names)}" if names else "is not a known option"
    raise BadOption(f"--{start} {problem}", position)


def count_of(text: str, least: int = 1) -> int:
    """Raises: Unsupported."""
    if not re.fullmatch(r"[0-9]{1,6}", text) or int(text) < least:
        raise Unsupported(f"expected a whole number from {least}, not {text!r}")
    return int(text)


def node_range(text: str) -> tuple[int, int]:
    """The least and the most nodes of `2` or `2-4`. Raises: Unsupported."""
    least, dash, most = text.partition("-")
    return count_of(least), count_of(most if dash else least, count_of(least))


def gpus_of(text: str) -> tuple[str, int]:
    """The model and the number of `2` or `a100:2`. Raises: Unsupported."""
    model, _, number = text.rpartition(":")
    if "," in text:
        raise Unsupported("a run has GPUs of one model")
    return model, count_of(number, 0)


def gres_gpus(text: str) -> tuple[str, int]:
    """The model and the number of `gpu`, `gpu:2`, `gpu:a100` or `gpu:a100:2`. Raises: Unsupported."""
    if text.lower() == "none":
        return "", 0
    kind, _, rest = text.removeprefix("gres:").removeprefix("gres/").partition(":")
    if kind != "gpu" or "," in rest:
        raise Unsupported("of generic resources, orch has only GPUs of one model")
    if not rest.rpartition(":")[2].isdecimal():
        return rest, 1
    return gpus_of(rest)


def file_name(pattern: str, values: Mapping[str, object]) -> str:
    """Fills in a pattern such as `%x-%4a.out`. A letter without a value stays, as it does in Slurm."""
    if "\\" in pattern:
        return pattern.replace("\\", "")

    def filled(found: re.Match[str]) -> str:
        width, letter = found.groups()
        value = "%" if letter == "%" else values.get(letter, found[0])
        return str(value).zfill(min(int(width or 0), 10) if isinstance(value, int) else 0)

    return re.sub(r"%([0-9]{0,4})(.)", filled, pattern)
