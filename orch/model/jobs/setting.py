"""How a setting of runs is declared: as a keyword in Python, as a flag, and as a row of the reference.

A setting that only fills a field of the job is declared with that field: `about(..., setting=Setting(...))`.
`model/spec/python/run_settings.py` has the settings that a run acts on itself.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Literal, NamedTuple, Protocol

Syntax = Literal["text", "integer", "number", "switch", "texts", "pairs", "exit codes"]
"""How a flag's value is read. The last three are repeatable."""
RunKind = Literal["script", "array", "shell", "endpoint", "kept worker"]
"""What a program is started as. `script` is a single run of a script or a command. A kept worker has `keep_warm`."""
Section = Literal[
    "Resources",
    "Packages and variables",
    "Files and data",
    "Checkpoints, failures and stops",
    "Several nodes",
    "Arrays",
]
"""A heading of `orch run -help`."""
InProject = Literal["free", "upload", "download", "packages", "variables", "env files", "trusted", "never"]
"""What a project's file, which a stranger may have written, can do with a setting before the user has trusted it.

- `free`: anything, because the setting reads nothing of this machine and nothing of the team's data.
- `upload`, `download`: name the project's own paths, but upload no credentials, and download into no hidden directory.
- `packages`: install what needs no more than such an upload, and none of the user's indexes.
- `variables`: set those that no installer reads.
- `env files`, `trusted`: nothing. An env file also needs the user's word for each variable of the shell that it names.
- `never`: the file cannot have the setting.
"""
ONE_NODE = "each item runs on one node; start a run for each gang"
"""The `array_advice` of the settings of gangs."""


class HasId(Protocol):
    """A submitted job, which a program may pass in place of its ID."""

    id: str


class Setting(NamedTuple):
    """The declaration of a setting: what it means, its flag, and which kinds of run take it."""

    help: str = ""
    """For a job's field, only where a run needs other words than the field's help."""
    flag: str = ""
    """The flag's name and placeholder, such as `"memory size"`; empty for a setting without a flag."""
    syntax: Syntax = "text"
    """A job's field has the syntax that follows from its type."""
    section: Section | None = None
    not_for: tuple[RunKind, ...] = ()
    """The kinds of run on which the setting would have no effect, or a wrong effect."""
    array_advice: str = ""
    """Ends the error of an array that rejects the setting: the reason, or what to do instead."""
    help_for: Mapping[RunKind, str] = MappingProxyType({})
    """The help for a kind of run in which the setting has another meaning or default."""
    in_project: InProject | None = None
    """Every setting needs a value: a project's file cannot have a setting without."""
    also_takes: str = ""
    """For a job's field, the name of a type that the builders convert into an item of the field."""
