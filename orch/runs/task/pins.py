"""What a project's files declare about the environment of a run, as the submitter has read them."""

from __future__ import annotations

from typing import TypedDict


class _OptionalKeys(TypedDict, total=False):
    in_image: bool
    """The run has only the image's Python, whatever the node offers."""


class PythonRequest(_OptionalKeys):
    specifiers: list[str]
    """In order of preference. The run fails if the node meets none; an empty specifier is the node's Python."""
    source: str
    """Where the first specifier is written, for messages."""
    may_switch: bool
    """False if the run may rely on the node's packages, which only the node's Python has."""


class Pins(TypedDict, total=False):
    """Paths are relative to the working directory."""

    python: PythonRequest
    extras: list[str]
    groups: list[str]
    workspace: str
    """The root of the project's uv workspace."""
    place: str
    """Where the working directory belongs in `SURROUNDINGS`, if the project needs files from outside."""
    inline: list[str]
    """The dependencies in a script's inline metadata."""
    poetry: str
    """The directory of a Poetry project. The plan's `pip` has the dependencies."""
    is_package: bool
    """Whether the Poetry project itself is installed."""
    constraints: list[str]


SURROUNDINGS = "surroundings"
"""Below the task's `local`: the files that a project needs from outside the working directory."""
