"""A function's `pip=` entries take the versions that the caller has, since both sides read each other's pickles."""

from __future__ import annotations

import importlib.metadata
from collections.abc import Sequence
from typing import Final

from packaging.requirements import InvalidRequirement, Requirement
from packaging.specifiers import SpecifierSet
from packaging.version import InvalidVersion, Version

_found: Final[dict[str, str]] = {}
"""By entry. A package that the caller lacks is looked for again, because a notebook may install it later."""


def with_caller_versions(entries: Sequence[str]) -> list[str]:
    """Beside a requirements file or an option of pip, which may choose versions itself, no entry changes."""
    if any(entry.lstrip().startswith("-") or entry.endswith(".txt") for entry in entries):
        return list(entries)
    return [_found.get(entry) or _pinned(entry) for entry in entries]


def _pinned(entry: str) -> str:
    try:
        requirement = Requirement(entry)
        installed = importlib.metadata.distribution(requirement.name)
        version = Version(installed.version)
    except InvalidRequirement, InvalidVersion, importlib.metadata.PackageNotFoundError:  # such as a path
        return entry
    is_pinned = any(rule.operator in ("==", "===") and "*" not in rule.version for rule in requirement.specifier)
    is_from_index = not (requirement.url or version.is_devrelease or _is_local_build(installed))
    if is_pinned or not is_from_index or not requirement.specifier.contains(version, prereleases=True):
        return entry
    requirement.specifier = SpecifierSet(f"=={version.public}")  # the node may need another build than `+cpu`
    _found[entry] = str(requirement)
    return _found[entry]


def _is_local_build(installed: importlib.metadata.Distribution) -> bool:
    """conda's packages name the directory in which they were built, but are releases."""
    is_of_conda = (installed.read_text("INSTALLER") or "").strip() == "conda"
    return installed.read_text("direct_url.json") is not None and not is_of_conda
