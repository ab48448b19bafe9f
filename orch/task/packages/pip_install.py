"""Installs the versions that pip gives for a run's requirements.

uv is several times faster, but it has other rules for indexes, options and conflicts. So uv gets only plain
requirements from a single source. Its result stands only if no resolver had a choice, or if pip confirms that result.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from . import layers
from .installer import InstallFailed, compile_bytecode, install, mark_as_built, say
from .layers import Base
from .pip_settings import SOURCE_VARIABLES, PipSettings
from .release_packages import constraint_arguments
from .requirements import Sources, installer_arguments, normalized
from .skipped_sources import check_log, check_paths
from .versions import allows, numbers

_READ_DIFFERENTLY = re.compile(r"\d[._-]?(?:a|b|c|rc|alpha|beta|pre|preview|dev)\d*\b|[<>]=?\s*[\d.]+\*")
"""pip and uv admit pre-releases by different rules, and only uv repairs a specifier such as `>=5.1.*`."""
_OLDEST_FOR_NODES_PIP = (3, 10)


class Requirements(NamedTuple):
    """What is installed in front of the packages of `base`."""

    base: Base
    packages: Sequence[str]
    files: Sequence[str]
    sources: Sources
    settings: PipSettings

    @property
    def includes(self) -> list[str]:
        return [word for name in self.files for word in ("-r", name)]

    @property
    def what(self) -> str:
        return " ".join([*self.packages, *self.includes])

    @property
    def arguments(self) -> list[str]:
        return [*self.includes, *installer_arguments(self.packages)]


def install_as_pip(wanted: Requirements, uv: str | None, target: Path, resolution: str) -> None:
    """`target` is a new environment, and `resolution` has a release's versions. Raises: InstallFailed."""
    import shutil

    if uv and wanted.sources.is_plain and wanted.settings.suit_uv():
        if _try_uv(wanted, uv, target, constraint_arguments(resolution, target)):
            compile_bytecode(target)
            return
        shutil.rmtree(target)
        layers.create(target, wanted.base, wanted.base.site_packages)
    run_pip(wanted, target, [*constraint_arguments(resolution, target), *wanted.arguments], wanted.what)
    compile_bytecode(target)


def install_as_uv(wanted: Requirements, uv: str, target: Path, resolution: str) -> None:
    """For a `pylock.toml`, and for a run that sets uv's own variables. Raises: InstallFailed."""
    sources, constraints = wanted.sources, constraint_arguments(resolution, target)
    options, variables = wanted.settings.for_uv()
    has_own_order = not os.environ.keys().isdisjoint(["UV_INDEX_STRATEGY", "UV_INDEX", "UV_EXTRA_INDEX_URL"])
    if "--extra-index-url" in sources.options and not has_own_order:
        options += ["--index-strategy", "unsafe-best-match"]  # the line is pip's, and means the newest of all indexes
    command = [uv, "pip", "install", "--python", str(target / "bin/python"), *options, *constraints, *wanted.arguments]
    with layers.showing([] if sources.has_pylock else wanted.base.site_packages, target, sources.hashed):
        install(wanted.what, command, target, {**sources.referenced, **variables})
    compile_bytecode(target)


def run_pip(wanted: Requirements, target: Path, arguments: Sequence[str], what: str) -> dict[str, str] | None:
    """The versions that pip reports; None if this pip is too old to report. Raises: InstallFailed."""
    import tempfile

    report = target / "pip-report.json"
    options = ["--no-compile", "--no-user", "--no-warn-script-location", "--disable-pip-version-check", "--no-input"]
    if wanted.sources.hashed:  # a preinstalled package of the same version may have another hash
        options.append("--ignore-installed")
    variables = {**wanted.sources.referenced, **wanted.settings.added, "PIP_REPORT": str(report)}
    if "cert" in wanted.settings.values:  # the CAs of the host's proxy must not replace those of a pip.conf
        variables["PIP_CERT"] = wanted.settings.values["cert"]
    command = [*_pip(wanted.base, target), "install", *options]
    locations = wanted.sources.addresses + " ".join(os.environ.get(name, "") for name in SOURCE_VARIABLES).split()
    check_paths(locations, wanted.sources.root)
    with tempfile.NamedTemporaryFile("r", encoding="utf-8", errors="replace", suffix=".log") as log:
        if locations:  # a log has a line for each file of an index, and slows pip down
            command += ["--log", log.name]
        try:
            install(what, [*command, *arguments], target, variables, directory=wanted.sources.root)
        finally:  # a skipped source is also the cause of a missing package
            check_log(log.read(), locations)
    if not report.exists():
        mark_as_built(target)
        return None
    entries = json.loads(report.read_bytes())["install"]
    report.unlink()
    if not all(entry["download_info"]["url"].partition("?")[0].endswith(".whl") for entry in entries):
        mark_as_built(target)
    return {normalized(entry["metadata"]["name"]): entry["metadata"]["version"] for entry in entries}


def install_pip_section(wanted: Requirements, lines: Sequence[str], target: Path, resolution: str) -> None:
    """As conda does: from a requirements file beside the environment's file, and with upgrades."""
    import tempfile

    with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=wanted.sources.root, suffix=".txt") as file:
        print(*lines, sep="\n", file=file, flush=True)
        arguments = [*constraint_arguments(resolution, target), "--upgrade", "-r", file.name]
        run_pip(wanted, target, arguments, "the pip section")
    compile_bytecode(target)


def _pip(base: Base, target: Path) -> list[str]:
    """With `-I`, no module of the upload hides a module that pip imports."""
    import importlib.util

    python = str(target / "bin/python")
    directories = [*base.site_packages, str(layers.site_packages(target))]
    if not any(Path(directory, "pip").is_dir() for directory in directories):
        if importlib.util.find_spec("pip") and numbers(base.version)[:2] >= _OLDEST_FOR_NODES_PIP:
            return [sys.executable, "-I", "-m", "pip", "--python", python]
        install(f"pip, which {base.python} lacks", [python, "-I", "-m", "ensurepip"], target)
    return [python, "-I", "-m", "pip"]


def _try_uv(wanted: Requirements, uv: str, target: Path, constraints: Sequence[str]) -> bool:
    """Whether `target` now has pip's result."""
    sources = wanted.sources
    options, variables = wanted.settings.for_uv()
    limits = _write(target / "limits.txt", sources.limits)
    options += ["--no-config", "--python", str(target / "bin/python"), *constraints]
    arguments = ["-r", _write(target / "requirements.txt", sources.requirements)]
    if sources.hashed:
        arguments.append("--require-hashes")
    if sources.limits:
        options += ["-c", Path(limits).as_uri()]  # uv splits this option's value at spaces
    try:
        with layers.showing(wanted.base.site_packages, target, sources.hashed):
            install(wanted.what, [uv, "pip", "install", *options, *arguments], target, variables)
    except InstallFailed:
        say("uv has failed, so pip tries")
        return False
    installed = layers.versions(target)
    if sources.hashed or not installed:
        return True
    newest = _newest([uv, "pip", "compile", *options], variables, target)
    doubtful = {name for name, version in installed.items() if newest.get(name) != version}
    doubtful.update(_special_cases(wanted, target))
    if not doubtful or _choice_of_pip(wanted, target, constraints, sorted(doubtful)) == installed:
        return True
    say("pip chooses other versions than uv, so pip installs")
    return False


def _newest(resolver: Sequence[str], variables: Mapping[str, str], target: Path) -> dict[str, str]:
    """For each installed package, the newest version that the run's own lines allow; empty after a failure.

    Every resolver tries these versions first. So if they fit together, every resolver ends with them.
    """
    result = target / "newest.txt"
    names = _write(target / "installed.txt", list(layers.versions(target)))
    try:
        install("", [*resolver, "-q", "--no-deps", "--no-header", "-o", str(result), names], target, variables)
    except InstallFailed:
        return {}
    return dict(re.findall(r"^([\w.-]+)==(\S+)", result.read_text("utf-8"), re.MULTILINE))


def _special_cases(wanted: Requirements, target: Path) -> Iterator[str]:
    """The installed packages that pip may reject or replace, although they are the newest."""
    installed = layers.distributions([layers.site_packages(target)])
    python = wanted.base.version.split()[0]
    for directory in wanted.base.site_packages:  # pip prefers these, also those in a form that uv was not shown
        preinstalled = (normalized(path.stem.partition("-")[0]) for path in Path(directory).glob("*-info"))
        yield from installed.keys() & preinstalled
    specifiers = list(wanted.sources.limits)
    for name, path in installed.items():
        head = (path / "METADATA").read_text("utf-8", "replace").partition("\n\n")[0]
        specifiers += [*re.findall(r"^Requires-Dist: *(.*)", head, re.MULTILINE), f"{name}=={layers.version_of(path)}"]
        if not all(allows(text, python) for text in re.findall(r"^Requires-Python:(.*)", head, re.MULTILINE)):
            yield name  # uv ignores upper bounds
    for line in specifiers:
        name = normalized(line)
        if name in installed and _READ_DIFFERENTLY.search(line[len(name) :].partition(";")[0]):
            yield name


def _choice_of_pip(
    wanted: Requirements, target: Path, constraints: Sequence[str], doubtful: Sequence[str]
) -> dict[str, str] | None:
    import shutil

    trial = target.with_suffix(".trial")
    say(f"asking pip whether it chooses the same version of {', '.join(doubtful)}")
    try:
        layers.create(trial, wanted.base, wanted.base.site_packages)
        return run_pip(wanted, trial, ["--quiet", "--dry-run", *constraints, *wanted.arguments], "")
    except InstallFailed:
        return None
    finally:
        shutil.rmtree(trial, ignore_errors=True)


def _write(path: Path, lines: Sequence[str]) -> str:
    path.write_text("\n".join(lines), "utf-8")
    return str(path)
