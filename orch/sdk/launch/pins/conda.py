"""Reads a conda environment file. py-rattler checks its specs here, and solves them on the node."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from orch.model.errors import BadRequest
from orch.sdk.launch.pins.documents import Table, text_of, texts
from orch.sdk.launch.pins.python import PythonPin, releases
from orch.task.packages.pins import CondaEnvironment
from orch.task.packages.versions import allows, shown

FILES: Final = ("environment.yml", "environment.yaml")
SUFFIXES: Final = (".yml", ".yaml")
DEFAULT_CHANNEL: Final = "conda-forge"
_CONFIGURATIONS: Final = (".condarc", ".mambarc", ".conda/.condarc", ".config/conda/.condarc")
_KEYS: Final = ("channels", "dependencies", "variables", "name", "prefix", "description", "platforms", "category")


def read(path: Path, root: Path) -> CondaEnvironment:
    """Raises: BadRequest."""
    import yaml

    try:
        document = yaml.load(text_of(path), yaml.BaseLoader)
    except (OSError, yaml.YAMLError) as error:
        raise BadRequest(f"cannot read {path}: {error}") from None
    if not isinstance(document, dict) or not isinstance(document.get("dependencies"), list):
        raise BadRequest(f"{path} is not a conda environment: it has no list `dependencies`")
    if unknown := [key for key in document if key not in _KEYS]:
        raise BadRequest(f"{path} has the key `{unknown[0]}`, which conda does not know; it knows {', '.join(_KEYS)}")
    specs = list(_specs(document["dependencies"], path))
    sections = [entry for entry in document["dependencies"] if isinstance(entry, dict)]
    pip = [line for section in sections for line in _texts(section, "pip", path)]
    names = [_parse(spec, path).name.normalized for spec in specs]
    if pip and "pip" not in names:
        specs.append("pip")
    channels = [name for name in _texts(document, "channels", path) if name != "nodefaults"]
    if not channels:
        _check_configured_channels(path)
        channels = [DEFAULT_CHANNEL]
    channels += [spec.rpartition("::")[0] for spec in specs if "::" in spec]
    variables = document.get("variables") or {}
    if not isinstance(variables, dict) or not all(_is_variable(*pair) for pair in variables.items()):
        raise BadRequest(f"`variables` in {path} must have lines such as `NAME: value`")
    return {
        "file": Path(os.path.relpath(path, root)).as_posix(),
        "directory": Path(os.path.relpath(path.parent, root)).as_posix(),
        "channels": list(dict.fromkeys(channels)),
        "specs": specs,
        "pip": pip,
        "variables": variables,
    }


def _check_configured_channels(path: Path) -> None:
    """For a file without channels, conda takes those of the user, which may be private. Raises: BadRequest."""
    import yaml

    home = Path("~").expanduser()
    files = [home / name for name in _CONFIGURATIONS] + list(map(Path, filter(None, [os.environ.get("CONDARC")])))
    for file in filter(Path.is_file, files):
        try:
            channels = texts(yaml.load(text_of(file), yaml.BaseLoader), "channels")
        except OSError, yaml.YAMLError:  # the error would quote a line, perhaps with a token
            raise BadRequest(f"cannot read {file}, and {path} names no channels: add `channels`") from None
        if not set(channels) <= {DEFAULT_CHANNEL, "defaults", "nodefaults"}:
            raise BadRequest(f"{path} names no channels, and a run does not read those in {file}: add `channels`")


def require_python(pin: PythonPin, *, into: CondaEnvironment) -> None:
    """Raises: BadRequest if the file pins another version."""
    from rattler import Version, VersionSpec

    for text in into["specs"]:
        spec = _parse(text, Path(into["file"]))
        if spec.name.normalized == "python" and spec.version:
            wanted = VersionSpec(spec.version)
            if not any(allows(pin.specifier, number) and wanted.matches(Version(number)) for number in releases()):
                raise BadRequest(
                    f"{pin.source} needs Python {shown(pin.specifier)}, but {into['file']} asks for {text}: use a "
                    "version that meets both"
                )
    into["specs"].append("python " + re.sub(r"==(?=[\d.]+\*)", "", pin.specifier.replace(" ", "")))


def _is_variable(name: str, value: object) -> bool:
    return isinstance(value, str) and bool(name) and "=" not in name and "\0" not in name + value


def _texts(table: Table, key: str, path: Path) -> list[str]:
    entries = table.get(key) or []
    if not isinstance(entries, list) or not all(isinstance(entry, str) for entry in entries):
        raise BadRequest(f"`{key}` in {path} must be a list with a line of text in each entry")
    return [entry.strip() for entry in entries if entry.strip()]


def _specs(dependencies: list[object], path: Path) -> Iterator[str]:
    """Mamba's selectors become conditions that the node's solver decides."""
    for entry in filter(None, dependencies):
        if isinstance(entry, str):
            yield entry
            continue
        if not isinstance(entry, dict):
            raise BadRequest(f"{path} has the list {entry} among its dependencies; indent it below `- pip:`")
        for key, value in entry.items():
            selector = re.fullmatch(r"sel\((linux|osx|unix|win)\)", key)
            if selector:
                specs = [value] if isinstance(value, str) else _texts(entry, key, path)
                yield from (f'{spec}[when="__{selector[1]}"]' for spec in specs)
            elif key != "pip":
                raise BadRequest(f"{path} has `{key}:` among its dependencies, where conda knows only `pip:`")


def _parse(spec: str, path: Path) -> Any:
    from rattler import MatchSpec

    try:
        return MatchSpec(spec)
    except Exception as error:  # the library has no common base class for its errors
        raise BadRequest(f"{path} has the dependency {spec!r}, which conda cannot read: {error}") from None
