"""The Python that a run asks for, and whether the nodes offer that Python."""

from __future__ import annotations

import itertools
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from orch.model.errors import BadRequest, OrchError
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.pins import poetry
from orch.sdk.launch.pins.documents import load, text
from orch.task.packages import interpreters
from orch.task.packages.pins import PythonRequest
from orch.task.packages.requirements import lines_of
from orch.task.packages.versions import allows, is_specifier, numbers
from orch.task.user_text import NotText

VERSION_FILE: Final = ".python-version"
SAMPLED_NODES: Final = 50
"""If so many nodes all run the wanted Python, the other nodes are not listed."""


class PythonPin(NamedTuple):
    specifier: str
    source: str


class Offer(NamedTuple):
    """The Pythons of a node."""

    own: str
    versions: list[str]
    downloads: bool


def specifier_of(version: str) -> str:
    """`3.12` as `==3.12.*`; a specifier stays as it is. Empty if the text is neither."""
    if plain := re.fullmatch(r"(?:c?python[-@]?)?(\d(?:\.\d{1,3}){0,2})", version.strip()):
        return f"=={plain[1]}.*" if plain[1].count(".") < 2 else f"=={plain[1]}"
    return version.strip() if is_specifier(version) else ""


def version_file(directory: Path) -> PythonPin | None:
    """The nearest `.python-version`, up to the top of the repository. Raises: BadRequest."""
    directories = [directory, *directory.parents]
    tops = [
        index for index, above in enumerate(directories) if (above / ".git").exists() or (above / "uv.lock").exists()
    ]
    for above in directories[: tops[0] + 1 if tops else 1]:
        try:
            line = next(lines_of(above / VERSION_FILE), "system")
        except OSError:
            continue
        except NotText as error:
            raise BadRequest(str(error)) from None
        if line == "system":
            return None
        if specifier := specifier_of(line.split()[0].partition("/envs/")[0]):
            return PythonPin(specifier, VERSION_FILE)
        raise BadRequest(
            f"{above / VERSION_FILE} names {line!r}, which is no version of CPython such as 3.12: correct the file, "
            "or choose the version with -python or python="
        )
    return None


def project_range(directory: Path) -> PythonPin | None:
    """The versions that a project supports. Raises: BadRequest."""
    document = load(directory / "pyproject.toml")
    if specifier := text(document, "project", "requires-python"):
        return PythonPin(specifier, "requires-python in pyproject.toml")
    if specifier := poetry.specifier(text(document, "tool", "poetry", "dependencies", "python")):
        return PythonPin(specifier, "pyproject.toml")
    return None


def caller_pin() -> PythonPin:
    """Pickled code needs the minor version that has compiled it."""
    return PythonPin("=={}.{}.*".format(*sys.version_info), "a function from this program")


def releases() -> Iterator[str]:
    """All versions of Python 3 that a pin may name."""
    return (f"3.{minor}.{patch}" for minor in range(40) for patch in range(30))


def offers(client: Client, request: PythonRequest, pool: str | None) -> list[Offer]:
    """What the nodes offer; empty if the token may not list nodes."""
    try:
        nodes = iter(client.pages("/v1/nodes", per_page=SAMPLED_NODES))
        sample = _offers(itertools.islice(nodes, SAMPLED_NODES), pool)
        if sample and all(allows(request["specifier"], offer.own) for offer in sample):
            return sample
        return sample + _offers(nodes, pool)
    except OrchError:
        return []


def _offers(nodes: Iterable[Mapping[str, Any]], pool: str | None) -> list[Offer]:
    listed = []
    for node in nodes:
        attributes = ((node.get("Drivers") or {}).get("python") or {}).get("Attributes") or {}
        own = attributes.get("driver.python.version")
        if own and node.get("Status") != "down" and pool in (None, "all", node.get("NodePool")):
            versions = attributes["driver.python.versions"].split(",")
            listed.append(Offer(own, versions, attributes.get("driver.python.downloads") == "1"))
    return listed


def constraint(request: PythonRequest, nodes: Sequence[Offer], *, may_download: bool) -> dict[str, str] | None:
    """Keeps the run off the nodes that cannot meet the request, if there are any. Raises: BadRequest if none can."""
    matching = [[version for version in node.versions if allows(request["specifier"], version)] for node in nodes]
    downloads = [may_download and node.downloads for node in nodes]
    if all(versions or can_download for versions, can_download in zip(matching, downloads, strict=True)):
        return None
    if usable := sorted({version for versions in matching for version in versions}):
        return {"LTarget": "${attr.driver.python.versions}", "Operand": "set_contains_any", "RTarget": ",".join(usable)}
    if any(downloads):
        return {"LTarget": "${attr.driver.python.downloads}", "Operand": "=", "RTarget": "1"}
    present = sorted({version for node in nodes for version in node.versions}, key=numbers)
    raise BadRequest(interpreters.unavailable(request, f"the nodes have only {', '.join(present)}"))
