"""Gives uv the packages of a Poetry project, each with its source, its marker and its hashes."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from .installer import InstallFailed, install
from .pins import PoetryPackage, PoetryProject

_PRIMARY = ("primary", "default")


def install_packages(
    project: PoetryProject, packages: Sequence[PoetryPackage], uv: str, target: Path, options: Sequence[str] = ()
) -> None:
    """Raises: InstallFailed."""
    sources = project["sources"]
    constraints = target / "constraints.txt"
    constraints.write_text("\n".join(map(_hashed, project["constraints"])), "utf-8")
    command = [uv, "pip", "install", "--no-config", "--python", str(target / "bin/python"), *options]
    if project["constraints"]:
        command += ["-c", constraints.as_uri()]  # uv splits this option's value at spaces
    searched = [name for name in sources if sources[name]["priority"] in _PRIMARY]
    if not searched and "pypi" not in sources:
        searched = ["pypi"]
    supplemental = []
    if project["is_complete"]:
        command.append("--no-deps")
        if any("version" in package and "source" not in package for package in packages):
            searched = ["pypi"]
    else:
        direct = {package["name"] for package in packages}
        indirect = [package for package in project["constraints"] if package["name"] not in direct]
        searched += [package["source"] for package in indirect if "source" in package]
        supplemental = [name for name in sources if name not in searched and sources[name]["priority"] != "explicit"]

    command += ["-r", write_project(target / "poetry", project, packages, searched)]
    if searched and "pypi" not in searched:
        command += ["--default-index", f"{_index(searched[-1])}={sources[searched[-1]]['url']}"]
    if len(set(searched)) > 1:
        command += ["--index-strategy", "unsafe-best-match"]
    logins = {name: value for name, value in _credentials(project) if name not in os.environ}
    try:
        install("the project's dependencies", command, target, logins)
    except InstallFailed as failure:
        if not supplemental:
            raise
        raise InstallFailed(
            f"{failure}. Only Poetry can tell which packages come from the supplemental sources "
            f"{', '.join(supplemental)}: run `poetry lock` of Poetry 2, whose result a run installs"
        ) from None


def write_project(
    directory: Path, project: PoetryProject, packages: Sequence[PoetryPackage], searched: Sequence[str] = ()
) -> str:
    """The path of a new `pyproject.toml`, the only input in which uv ties a package to an index."""
    markers: dict[tuple[str, str], list[str]] = {}
    for package in packages:
        if package.get("is_editable"):
            source = f"path = {_toml(str(Path(package['path']).resolve()))}, editable = true"
        elif "source" in package:
            source = f"index = {_toml(_index(package['source']))}"
        else:
            continue
        markers.setdefault((package["name"], source), []).append(package["marker"])
    by_name: dict[str, list[str]] = {}
    for (name, source), conditions in markers.items():
        marker = " or ".join(f"({condition})" for condition in conditions)
        keys = f"{source}, marker = {_toml(marker)}" if all(conditions) else source
        by_name.setdefault(name, []).append(f"{{{keys}}}")
    lines = ["[project]", 'name = "poetry-dependencies"', 'version = "0"']
    lines += [f"dependencies = {_toml([requirement(package) for package in packages])}"]
    lines += ["[tool.uv.workspace]", "[tool.uv.sources]"]
    lines += [f"{_toml(name)} = [{', '.join(tables)}]" for name, tables in by_name.items()]
    for name in dict.fromkeys([*searched, *project["sources"]]):
        if name != "pypi":
            lines += ["[[tool.uv.index]]", f"name = {_toml(_index(name))}", f"explicit = {_toml(name not in searched)}"]
            lines += [f"url = {_toml(project['sources'][name]['url'])}"]
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "pyproject.toml").write_text("\n".join(lines), "utf-8")
    return str(directory / "pyproject.toml")


def requirement(package: PoetryPackage) -> str:
    line = package["name"]
    if package.get("extras"):
        line += f"[{','.join(package['extras'])}]"
    if "path" in package:
        line += f" @ {Path(package['path']).resolve().as_uri()}"
        if package["subdirectory"]:
            line += f"#subdirectory={package['subdirectory']}"
    elif "url" in package:
        line += f" @ {package['url']}"
    else:
        line += package["version"]
    return f"{line} ; {package['marker']}" if package["marker"] else line


def _hashed(package: PoetryPackage) -> str:
    return requirement(package) + "".join(f" --hash={digest}" for digest in package["hashes"])


def _credentials(project: PoetryProject) -> Iterator[tuple[str, str]]:
    """Poetry's variables with the logins of sources, under uv's names."""
    for name in project["sources"]:
        for part in ("USERNAME", "PASSWORD"):
            if value := os.environ.get(f"POETRY_HTTP_BASIC_{_index(name).upper()}_{part}"):
                yield f"UV_INDEX_{_index(name).upper()}_{part}", value


def _index(source: str) -> str:
    return re.sub(r"[^a-z0-9]", "_", source)


def _toml(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
