"""The indexes that an installation on the submitter's machine would use.

Without them, a run installs the public namesake of a private package. Only the user's own settings count: a file such
as `/etc/pip.conf` describes one machine, and a node has its own.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.launch.pins.documents import Table, inline_metadata, items, load, table, text, texts
from orch.sdk.launch.pins.workspace import workspace_of
from orch.task.packages import pip_settings
from orch.task.packages.installer import InstallFailed

PIP_INDEXES: Final = ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL")
UV_INDEXES: Final = ("UV_DEFAULT_INDEX", "UV_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL")
_WITHOUT_FILES: Final = ("PIP_CONFIG_FILE", "PIP_NO_INDEX", "UV_CONFIG_FILE", "UV_NO_CONFIG")
"""A run with one of these variables has replaced the user's configuration."""


def of_settings(settings: RunSettings, root: Path, shell: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    """The variables to add to those that the run has, `given`. Raises: BadRequest."""
    project = settings.get("project")
    if settings.get("pip") or settings.get("requirements"):
        return _for_pip(shell, given)
    if not project:
        return {}
    directory = root / str(project)
    if not directory.exists():  # as in `.[gpu]`
        directory = root / str(project).partition("[")[0]
    document = load(directory / "pyproject.toml")
    tools = table(document, "tool")
    if "project" in document or "dependency-groups" in document or "uv" in tools:
        return _for_uv(shell, given, workspace_of(directory).settings())
    return _set_in(shell, UV_INDEXES, given) if "poetry" in tools else _for_pip(shell, given)


def of_script(script: Path, root: Path, shell: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    """As `of_settings`, for the dependencies in a script's inline metadata."""
    metadata = inline_metadata(script)
    if not texts(metadata, "dependencies"):
        return {}
    files = [load(directory / "uv.toml") for directory in script.parents if directory.is_relative_to(root)]
    return _for_uv(shell, given, [table(metadata, "tool", "uv"), *files])


def has_index_for_any_package(settings: Table) -> bool:
    """An explicit index serves only the packages whose sources name that index."""
    has_index = any(not table(index).get("explicit") for index in items(settings, "index"))
    return has_index or not {"index-url", "extra-index-url", "find-links"}.isdisjoint(settings)


def _set_in(variables: Mapping[str, str], names: Sequence[str], given: Collection[str]) -> dict[str, str]:
    """A run that names an index itself gets no other."""
    if any(name in given for name in (*PIP_INDEXES, *UV_INDEXES)):
        return {}
    return {name: variables[name] for name in names if variables.get(name)}


def _reads_files(shell: Mapping[str, str], given: Collection[str]) -> bool:
    return not any(name in given for name in _WITHOUT_FILES) and not any(map(shell.get, UV_INDEXES))


def _for_pip(shell: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    try:
        configured = pip_settings.of_user(shell) if _reads_files(shell, given) else {}
    except InstallFailed as error:
        raise BadRequest(str(error)) from None
    variables = {**pip_settings.as_variables(configured), **{name: value for name, value in shell.items() if value}}
    if not (indexes := _set_in(variables, PIP_INDEXES, given)):
        return _set_in(shell, UV_INDEXES, given)
    if "PIP_TRUSTED_HOST" in variables and "PIP_TRUSTED_HOST" not in given:  # or pip skips an index without TLS
        indexes["PIP_TRUSTED_HOST"] = variables["PIP_TRUSTED_HOST"]
    return {name: " ".join(value.split()) for name, value in indexes.items()}


def _for_uv(shell: Mapping[str, str], given: Collection[str], own: Sequence[Table]) -> dict[str, str]:
    """`own` are the project's settings, which rank above the user's file, but below a variable."""
    home = shell.get("XDG_CONFIG_HOME") or shell.get("APPDATA") or Path(shell.get("HOME", "/"), ".config")
    if not _reads_files(shell, given) or shell.get("UV_NO_CONFIG") or any(map(has_index_for_any_package, own)):
        return _set_in(shell, UV_INDEXES, given)
    settings = load(Path(shell.get("UV_CONFIG_FILE") or Path(home, "uv/uv.toml")))
    default, others = text(settings, "index-url"), []
    for index in map(table, items(settings, "index")):
        address = "=".join(filter(None, [text(index, "name"), text(index, "url")]))
        if index.get("default") and not index.get("explicit"):
            default = address
        elif not index.get("explicit"):
            others.append(address)
    variables = {"UV_DEFAULT_INDEX": default, "UV_INDEX": " ".join([*others, *texts(settings, "extra-index-url")])}
    return _set_in(variables, UV_INDEXES, given)
