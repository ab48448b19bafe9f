"""What a project's files declare about the environment of a run, as the submitter has read them."""

from __future__ import annotations

from typing import TypedDict

from ..layout import OWN


class _OptionalKeys(TypedDict, total=False):
    in_image: bool
    """The run has only the image's Python, whatever the node offers."""


class PythonRequest(_OptionalKeys):
    specifier: str
    source: str
    """Where the specifier is written, for messages."""


class CondaEnvironment(TypedDict):
    file: str
    directory: str
    """Where the file is, and so where its relative paths start."""
    channels: list[str]
    specs: list[str]
    pip: list[str]
    variables: dict[str, str]


class InlineScript(TypedDict):
    """A script whose inline metadata has dependencies."""

    path: str
    metadata: str
    """For the cache's key."""
    files: list[str]
    """What uv reads besides: the script's lock, and local sources."""
    can_change: bool
    """Whether a source is editable, a branch or a URL."""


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
    wheels: list[str]
    """The project's local indexes, from the root of its workspace."""
    lists: list[str]
    """The files from which setuptools reads the project's dependencies, from the root of its workspace."""
    can_change: bool
    """Whether a build backend computes the project's dependencies from what the cache's key does not have."""
    place: str
    """Where the working directory belongs in `SURROUNDINGS`, if the project needs files from outside."""
    default_groups: list[str]
    """The groups that `uv sync` installs unasked."""
    is_package: bool
    """Whether `uv sync` installs the project itself."""
    inline: InlineScript
    conda: CondaEnvironment
    poetry: PoetryProject


SURROUNDINGS = f"{OWN}/surroundings"
"""Below the task's `local`: the files that a project needs from outside the working directory."""
