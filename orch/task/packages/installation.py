"""Installs the packages of a run into a virtual environment, once for each node and namespace."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from .. import environment
from ..user_text import NotText
from . import layers, poetry_sources
from .environment_cache import cached, digest
from .installer import InstallFailed, compile_bytecode, install, warn
from .layers import Base
from .pins import SURROUNDINGS, Pins, PoetryProject
from .private_environment import private_environment
from .release_packages import agreed_environment, constraint_arguments, constraints_of, release
from .requirements import Sources, installer_arguments

if TYPE_CHECKING:
    from ..plan import Plan

LOCAL_PACKAGES = "local-packages.txt"
"""In the environment of a project's dependencies: the project's own packages, which each task installs."""
PROJECT_FILES = ("pyproject.toml", "uv.lock", "uv.toml", "setup.py", "setup.cfg", "requirements*.txt")
"""The files that determine a project's dependencies."""
UNLOCKED = ".orch-unlocked"
"""In a replica's `local`: the project's `uv.lock` is the release's resolution, and was not uploaded."""


class OwnPackages(NamedTuple):
    """Packages of the upload, which each task installs on top of the cached dependencies."""

    arguments: list[str]
    warning: str = ""
    """What the user is told if the installation fails. Without a warning, the run fails."""


def prepare(plan: Plan, python: str, local: Path) -> Path:
    """This task's own environment, as the plan describes it, from this interpreter. Exits if the installation fails."""
    has_items = environment.resets_between_items(plan)
    try:
        path, own = _dependencies(plan, Base.of(python), local)
        private = None
        if has_items or not path.is_relative_to(local):
            private = private_environment(path, local)
            path = private.path
        for packages in own:
            _install_own(packages, path, local)
        if private and has_items:
            private.allow_reset(local)
    except (InstallFailed, NotText) as failure:
        sys.exit(str(failure))
    except OSError as error:
        sys.exit(f"could not prepare the run's packages: {error}")
    # With links, an edit of what the program installs with uv would reach other runs through `~/.cache`.
    os.environ.setdefault("UV_LINK_MODE", "copy")
    return path


def _dependencies(plan: Plan, base: Base, local: Path) -> tuple[Path, list[OwnPackages]]:
    """The environment that tasks may share, and what each task adds."""
    pins = plan.get("pins", {})
    packages, files = plan.get("pip") or (), plan.get("requirements") or ()
    if plan.get("project"):
        return _with_project(base, plan["project"], pins, local, plan.get("directory", ""))
    if "poetry" in pins:
        return _with_poetry(base, pins["poetry"], local)
    if pins.get("inline"):
        try:
            return _with_requirements(base, [*packages, *pins["inline"]], files, local), []
        except InstallFailed as failure:
            if release():  # or else the replicas would differ
                raise
            warn(f"{failure}. The run starts without the dependencies in the script's inline metadata")
    return _with_requirements(base, packages, files, local), []


def _with_requirements(
    base: Base, packages: Sequence[str], files: Sequence[str], local: Path, *, is_tool: bool = False
) -> Path:
    """An environment with these packages in front of the packages of the base. No release pins a tool."""
    root, includes = Path.cwd(), [word for name in files for word in ("-r", name)]
    sources = Sources(root, [*packages, *(f"-r {name}" for name in files)], os.environ)
    parents = base.site_packages

    def build(target: Path, resolution: str = "") -> None:
        layers.create(target, base, parents)
        arguments = [*constraint_arguments(resolution, target), *includes, *installer_arguments(packages)]
        what, python = " ".join([*packages, *includes]), str(target / "bin/python")
        uv = _uv(local) if sources.has_pylock else environment.uv()
        if what and uv:
            if sources.has_extra_index and "UV_INDEX_STRATEGY" not in os.environ:
                # As with pip, a version that the extra index lacks comes from the default index.
                arguments = ["--index-strategy", "unsafe-first-match", *arguments]
            with layers.showing([] if sources.has_pylock else parents, target, sources.hashed):
                install(what, [uv, "pip", "install", "--python", python, *arguments], target)
            compile_bytecode(target)
        elif what:
            if sources.hashed:
                arguments = ["--ignore-installed", *arguments]
            install(what, [python, "-m", "pip", "install", *arguments], target)
        if parents:
            layers.inherit_launchers(base, target)
        layers.provide_pip(target, parents)

    inherited = [str(path) for path in layers.distributions(parents).values()]
    content = digest([*sources.paths, *_uv_configuration(root)], root)
    key = [sorted(packages), list(files), sources.settings, parents, inherited, content]
    cache = local / "packages" if sources.can_change else environment.cache(local)
    if release() and (packages or files) and not (is_tool or sources.has_pylock):
        made = agreed_environment(base, key, cache, build, lambda path: constraints_of(path, parents), local)
    else:
        made = cached(base, key, cache, build)
    if replaced := layers.replaced(parents, made):
        warn(f"the run's requirements replace the preinstalled {', '.join(replaced)}")
    return made


def _with_poetry(base: Base, project: PoetryProject, local: Path) -> tuple[Path, list[OwnPackages]]:
    """The environment of a Poetry project, whose packages the submitter has selected."""
    root = Path.cwd()
    editable = [package for package in project["packages"] if package.get("is_editable")]
    packages = project["packages"]
    own = []
    if editable and project["is_complete"]:
        packages = [package for package in packages if package not in editable]
        own.append(OwnPackages(["-r", poetry_sources.write_project(local / "packages/editable", project, editable)]))
    if project["is_package"]:  # many applications are no package, and do not say so
        warning = "The run starts with only the dependencies, as after `poetry install --no-root`"
        own.append(OwnPackages(["-e", str(root / project["directory"])], warning))

    def build(target: Path, resolution: str = "") -> None:
        layers.create(target, base, [])
        if packages:
            poetry_sources.install_packages(
                project, packages, _uv(local), target, constraint_arguments(resolution, target)
            )
            compile_bytecode(target)
        layers.provide_pip(target, [])

    sources = Sources(root, map(poetry_sources.requirement, packages), os.environ)
    key = [project, sources.settings, digest([*sources.paths, *_uv_configuration(root)], root)]
    can_change = not project["is_complete"] and (sources.can_change or editable)
    cache = local / "packages" if can_change else environment.cache(local)
    if release() and not project["is_complete"]:
        made = agreed_environment(base, key, cache, build, constraints_of, local)
    else:
        made = cached(base, key, cache, build)
    poetry_sources.repeat_warning(made)
    return made, own


def pip_flags(project: str, directory: str) -> str:
    """The flags that install a project with pip, for a user in `directory`. Both paths start at the upload's top."""
    path = Path(os.path.relpath(project, directory or ".")).as_posix()
    if path.partition("/")[0] == "..":
        return f"-root {Path(os.path.relpath('.', directory)).as_posix()} -pip {path}"
    return "-pip ." if path == "." else f"-pip ./{path}"


def _with_project(base: Base, name: str, pins: Pins, local: Path, directory: str) -> tuple[Path, list[OwnPackages]]:
    """The environment of a uv project: its dependencies are cached, and its own packages are this task's."""
    import shutil
    import subprocess

    uv = _uv(local)
    project, top, root = _locate(name, pins, local)
    selection = [f"--extra={extra}" for extra in pins.get("extras", ())]
    selection += [f"--group={group}" for group in pins.get("groups", ())]
    common = ["--project", str(project), "--python", base.python, *selection]
    lock = top / "uv.lock"
    shares_lock = bool(release()) and (not lock.exists() or (local / UNLOCKED).exists())
    if shares_lock:
        (local / UNLOCKED).touch()
        lock.unlink(missing_ok=True)

    def build_dependencies(target: Path, resolution: str = "") -> None:
        if resolution:
            lock.write_text(resolution, "utf-8")
        # To check the lock, uv may build workspace members that were not uploaded.
        locked = ["--frozen" if resolution or "place" in pins else "--locked"] * lock.exists()
        command = [uv, "sync", *common, *locked, "--no-install-local"]
        try:
            install("the project's dependencies", command, target)
        except InstallFailed as failure:
            if locked:
                raise
            raise InstallFailed(
                f"{failure}. Without a uv.lock, uv first resolves all extras and groups. To install only the project "
                f"and its dependencies, as pip does, replace -project with `{pip_flags(name, directory)}`"
            ) from None
        compile_bytecode(target)
        listed = subprocess.check_output([uv, "export", *common, "--frozen", "--no-annotate"], text=True)
        own = [line for line in listed.replace("\\\n", "").splitlines() if line.startswith(("-e ", ".", "/"))]
        (target / LOCAL_PACKAGES).write_text("\n".join(own))
        if shares_lock:
            shutil.copyfile(lock, target / lock.name)
        layers.provide_pip(target, [])

    roots = dict.fromkeys([root, local / "code"] if "place" in pins else [root])
    described = [path for pattern in PROJECT_FILES for tree in roots for path in sorted(tree.rglob(pattern))]
    sources = Sources(Path.cwd(), (), os.environ)
    key = [os.path.relpath(project, root), selection, sources.settings, digest([*described, *sources.paths], root)]
    cache = environment.cache(local)
    if shares_lock:
        dependencies = agreed_environment(base, [*key, UNLOCKED], cache, build_dependencies, _lock_of, local)
        shutil.copyfile(dependencies / lock.name, lock)  # for a program that calls `uv run`
    else:
        dependencies = cached(base, key, cache, build_dependencies)
    own = dependencies / LOCAL_PACKAGES
    return dependencies, [OwnPackages(["--directory", str(top), "-r", str(own)])] if own.read_text() else []


def _lock_of(dependencies: Path) -> str:
    return (dependencies / "uv.lock").read_text("utf-8")


def _locate(name: str, pins: Pins, local: Path) -> tuple[Path, Path, Path]:
    """The directories of a project, of its lock, and of all that the project may refer to."""
    import shutil

    if "place" in pins:
        place = local / SURROUNDINGS / pins["place"]
        if not place.is_symlink():
            place.parent.mkdir(parents=True, exist_ok=True)
            place.symlink_to(local / "code")
        return place / name, Path(os.path.normpath(place / pins["workspace"])), local / SURROUNDINGS
    project = Path(name).resolve()
    if project.is_dir() and not os.access(project, os.W_OK):  # uv and build backends write there
        project = shutil.copytree(project, local / "project-copy", dirs_exist_ok=True, copy_function=shutil.copyfile)
        return project, project, project
    above = [path for path in (project, *project.parents) if path.is_relative_to(local)]
    top = next((path for path in above if (path / "uv.lock").exists()), project)
    if "workspace" in pins:
        top = Path(pins["workspace"]).resolve()
    return project, top, local / "code" if project.is_relative_to(local / "code") else top


def _install_own(packages: OwnPackages, target: Path, local: Path) -> None:
    command = [_uv(local), "pip", "install", *packages.arguments, "--no-deps", "--python", str(target / "bin/python")]
    try:
        install("the project", command, target)
    except InstallFailed as failure:
        if not packages.warning:
            raise
        warn(f"{failure}. {packages.warning}")


def _uv(local: Path) -> str:
    """In an image, the package uv may have its program outside `PATH`. Without the program, pip installs uv."""
    if program := environment.uv():
        return program
    import subprocess

    command = [sys.executable, "-c", "import uv; print(uv.find_uv_bin())"]
    found = subprocess.run(command, cwd=local, capture_output=True, text=True, check=False)
    if found.returncode == 0:
        return found.stdout.splitlines()[-1]
    tools = _with_requirements(Base.of(sys.executable), ["--ignore-installed", "uv"], (), local, is_tool=True)
    return str(tools / "bin/uv")


def _uv_configuration(root: Path) -> list[Path]:
    pyproject = root / "pyproject.toml"
    is_read = pyproject.is_file() and b"tool.uv" in pyproject.read_bytes()
    return [root / "uv.toml", *([pyproject] if is_read else [])]
