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


class PoetryPackage(TypedDict, total=False):
    """A package has `name` and `marker`, and either `version`, `url` or `path`."""

    name: str
    marker: str
    extras: list[str]
    hashes: list[str]
    version: str
    """A specifier."""
    source: str
    """The only source that may provide that version."""
    url: str
    path: str
    subdirectory: str
    is_editable: bool


class PoetrySource(TypedDict):
    url: str
    priority: str


class PoetryProject(TypedDict):
    directory: str
    is_package: bool
    """Whether the project itself is installed."""
    is_complete: bool
    """Whether `packages` has the indirect dependencies too, so that nothing is resolved."""
    packages: list[PoetryPackage]
    constraints: list[PoetryPackage]
    """The locked versions and their hashes."""
    sources: dict[str, PoetrySource]
    """By name, in lower case."""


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
    poetry: PoetryProject


SURROUNDINGS = "surroundings"
"""Below the task's `local`: the files that a project needs from outside the working directory."""
