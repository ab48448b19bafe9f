"""The indexes that an installation on the submitter's machine would use, with the settings of `local_choices`.

Without them, a run installs the public namesake of a private package. Only the user's own settings count: a file such
as `/etc/pip.conf` describes one machine, and a node has its own.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.launch.pins import local_choices
from orch.sdk.launch.pins.documents import Table, inline_metadata, items, load, table, text, texts
from orch.sdk.launch.pins.workspace import workspace_of
from orch.task.packages import pip_settings
from orch.task.packages.installer import InstallFailed

PIP_INDEXES: Final = ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL")
UV_INDEXES: Final = ("UV_DEFAULT_INDEX", "UV_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL")
_WITHOUT_FILES: Final = ("PIP_CONFIG_FILE", "PIP_NO_INDEX", "UV_CONFIG_FILE", "UV_NO_CONFIG")
"""A run with one of these variables has replaced the user's configuration."""
_NO_SECRETS: Final = ("PIP_TRUSTED_HOST", "PIP_NO_INDEX", "UV_INDEX_STRATEGY")
"""Every other variable has addresses, and any part of an address may be a token."""
_SEPARATORS: Final = {"UV_INDEX": " ", "UV_EXTRA_INDEX_URL": " ", "UV_FIND_LINKS": ","}
"""uv's variables that are lists."""


def is_secret(name: str, value: str) -> bool:
    """For a variable that this module has added to a run."""
    return name not in _NO_SECRETS and not local_choices.is_plain_choice(name, value)


def of_settings(settings: RunSettings, root: Path, shell: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    """The variables to add to those that the run has, `given`. Raises: BadRequest."""
    project = settings.get("project")
    if settings.get("pip") or settings.get("requirements"):
        return _for_pip(root, shell, given)
    if not project:
        return {}
    directory = root / str(project)
    if not directory.exists():  # as in `.[gpu]`
        directory = root / str(project).partition("[")[0]
    document = load(directory / "pyproject.toml")
    tools = table(document, "tool")
    if "project" in document or "dependency-groups" in document or "uv" in tools:
        return _for_uv(shell, given, workspace_of(directory).settings())
    return _indexes_of_uv(shell, given) if "poetry" in tools else _for_pip(root, shell, given)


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


def _names_an_index(given: Collection[str]) -> bool:
    """Such a run gets no other index."""
    return any(name in given for name in (*PIP_INDEXES, *UV_INDEXES))


def _set_in(variables: Mapping[str, str], names: Sequence[str], given: Collection[str]) -> dict[str, str]:
    """Those of the names that have a value, and that the run does not set itself."""
    return {name: variables[name] for name in names if variables.get(name) and name not in given}


def _indexes_of_uv(shell: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    return {} if _names_an_index(given) else _set_in(shell, UV_INDEXES, given)


def _reads_files(given: Collection[str]) -> bool:
    return not any(name in given for name in _WITHOUT_FILES)


def _for_pip(root: Path, shell: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    try:
        configured = pip_settings.of_user(shell) if _reads_files(given) else {}
    except InstallFailed as error:
        raise BadRequest(str(error)) from None
    variables = {**pip_settings.as_variables(configured), **{name: value for name, value in shell.items() if value}}
    links = map(os.path.expanduser, variables.get("PIP_FIND_LINKS", "").split())
    variables["PIP_FIND_LINKS"] = " ".join(link for link in links if _may_have_packages(link, root))
    names = ["PIP_TRUSTED_HOST"]  # or pip skips an index without TLS, also one that the requirements name
    if not _names_an_index(given):
        names += [*pip_settings.SOURCE_VARIABLES, "PIP_NO_INDEX"]
    found = {name: " ".join(value.split()) for name, value in _set_in(variables, names, given).items()}
    if found.keys().isdisjoint(PIP_INDEXES):
        found |= _indexes_of_uv(shell, given)
    return found | local_choices.of_pip(variables, root, given)


def _may_have_packages(link: str, root: Path) -> bool:
    """A node fails for a missing directory, so a directory that gives pip nothing here stays behind."""
    path = root / link
    return "://" in link or path.is_file() or any(path.glob("*"))


def _for_uv(shell: Mapping[str, str], given: Collection[str], own: Sequence[Table]) -> dict[str, str]:
    """`own` are the project's settings."""
    home = shell.get("XDG_CONFIG_HOME") or shell.get("APPDATA") or Path(shell.get("HOME", "/"), ".config")
    path = Path(shell.get("UV_CONFIG_FILE") or Path(home, "uv/uv.toml"))
    of_user = load(path) if _reads_files(given) and not shell.get("UV_NO_CONFIG") else {}
    choices = local_choices.of_uv(shell, of_user, own, given)
    if _names_an_index(given):
        return choices
    return choices | _merged_indexes(shell, _below_project(path, of_user, own), given)


def _merged_indexes(shell: Mapping[str, str], of_user: Mapping[str, str], given: Collection[str]) -> dict[str, str]:
    """uv asks the indexes of its variables, then those of the project's settings, then those of the user."""
    found = _set_in(shell, (*UV_INDEXES, "UV_FIND_LINKS", "UV_INDEX_STRATEGY"), given)
    for name, value in of_user.items():
        if name == "UV_DEFAULT_INDEX" and "UV_INDEX_URL" in found:
            continue
        if value and name not in given:
            if name not in found:
                found[name] = value
            elif name in _SEPARATORS:
                found[name] += _SEPARATORS[name] + value
    return found


def _below_project(path: Path, settings: Table, own: Sequence[Table]) -> dict[str, str]:
    """The user's `uv.toml` as variables that override none of the project's settings. Raises: BadRequest."""
    of_project = [table(index) for tables in own for index in items(tables, "index")]
    has_others = any(not index.get("explicit") for index in of_project)
    default, others = text(settings, "index-url"), []
    for index in map(table, items(settings, "index")):
        url = text(index, "url")
        if index.get("explicit") or any(url == text(known, "url") for known in of_project):
            continue
        if text(index, "format") == "flat":
            raise BadRequest(
                f"the flat index in {path} cannot go with a run: add it to [[tool.uv.index]] of the project or the "
                "script, or name the run's indexes with -env UV_DEFAULT_INDEX=URL"
            )
        named = "=".join(filter(None, [text(index, "name"), url]))
        if index.get("default"):
            default = named
        else:
            others.append(url if has_others else named)
    links = texts(settings, "find-links")
    # Only UV_EXTRA_INDEX_URL ranks below a project's indexes, and only UV_INDEX takes names.
    variables = {
        "UV_EXTRA_INDEX_URL" if has_others else "UV_INDEX": " ".join([*others, *texts(settings, "extra-index-url")]),
        "UV_FIND_LINKS": ",".join(link if "://" in link else str(path.parent / link) for link in links),
    }
    if not any(index.get("default") for index in of_project) and not any("index-url" in tables for tables in own):
        variables["UV_DEFAULT_INDEX"] = default
    if not any("index-strategy" in tables for tables in own):
        variables["UV_INDEX_STRATEGY"] = text(settings, "index-strategy")
    return variables
