"""Installs the packages of a run into a virtual environment, once for each node and namespace."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from .. import environment
from ..layout import OWN, PACKAGES
from ..user_text import NotText
from . import conda_prefix, layers, pip_install, pip_settings, poetry_sources
from .environment_cache import cached, digest
from .installer import InstallFailed, compile_bytecode, install, say, warn
from .layers import Base
from .pins import SURROUNDINGS, CondaEnvironment, InlineScript, Pins, PoetryProject
from .pip_install import Requirements
from .pip_settings import PipSettings
from .private_environment import private_environment
from .release_packages import (
    CONSTRAINTS_HEAD,
    SEVERAL_TASKS,
    agreed_environment,
    agreed_resolution,
    constraint_arguments,
    constraints_of,
    must_agree,
    release,
)
from .requirements import Sources
from .uv_project import install_selection

if TYPE_CHECKING:
    from ..plan import Plan

LOCAL_PACKAGES = "local-packages.txt"
"""In the environment of a project's dependencies: the project's own packages, which each task installs."""
PROJECT_FILES = ("pyproject.toml", "uv.lock", "uv.toml", "setup.py", "setup.cfg", "requirements*.txt")
"""The files that determine a project's dependencies."""
UNLOCKED = ".orch-unlocked"
"""In a task's `OWN`: the lock of the project or the script is an agreed resolution, and was not uploaded."""


class OwnPackages(NamedTuple):
    """Packages of the upload, which each task installs on top of the cached dependencies."""

    arguments: list[str]
    advice: str = ""
    """What the user can do if the installation fails."""


def prepare(plan: Plan, python: str, local: Path) -> Path:
    """This task's own environment, as the plan describes it, from this interpreter. Exits if the installation fails."""
    has_items = environment.resets_between_items(plan)
    try:
        (local / OWN).mkdir(exist_ok=True)
        if max(plan.get("workers", 1), plan.get("nodes", 1)) > 1:
            (local / SEVERAL_TASKS).touch()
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
        return _with_project(base, plan["project"], pins, local)
    if "poetry" in pins:
        return _with_poetry(base, pins["poetry"], local)
    if "inline" in pins:
        return _with_script(base, pins["inline"], local), []
    if "conda" in pins:
        return _with_conda(base, pins["conda"], packages, files, local), []
    return _with_requirements(base, packages, files, local), []


def _requirements(base: Base, packages: Sequence[str], files: Sequence[str], root: Path) -> Requirements:
    settings = PipSettings.read() if packages or files else PipSettings({}, {})
    variables = {**os.environ, **pip_settings.as_variables(settings.values)}
    sources = Sources(root, [*packages, *(f"-r {name}" for name in files)], variables)
    return Requirements(base, packages, files, sources, settings)


def _with_requirements(
    base: Base, packages: Sequence[str], files: Sequence[str], local: Path, *, is_tool: bool = False
) -> Path:
    """An environment with these packages in front of the packages of the base. No release pins a tool."""
    wanted = _requirements(base, packages, files, Path.cwd())

    def fill(target: Path, resolution: str) -> None:
        if is_tool:
            pip_install.install_as_pip(wanted, None, target, "")
        else:
            _install_requirements(wanted, target, resolution, local)

    key = [digest(_uv_configuration(Path.cwd()), Path.cwd())] if _is_for_uv(wanted) else []
    is_agreed = bool(wanted.what) and not (is_tool or wanted.sources.has_pylock)
    return _layer(base, [wanted], key, fill, local, "" if is_agreed else None)


def _is_for_uv(wanted: Requirements) -> bool:
    return wanted.sources.has_pylock or bool(pip_settings.uv_choice(os.environ))


def _install_requirements(wanted: Requirements, target: Path, resolution: str, local: Path) -> None:
    if not wanted.what:
        return
    if reason := pip_settings.conflict(os.environ, wanted.settings.values, wanted.sources.options):
        raise InstallFailed(reason)
    if _is_for_uv(wanted):
        pip_install.install_as_uv(wanted, _uv(local), target, resolution)
    else:
        pip_install.install_as_pip(wanted, environment.uv(), target, resolution)


def _layer(
    base: Base,
    lists: Sequence[Requirements],
    key: Sequence[object],
    fill: Callable[[Path, str], None],
    local: Path,
    agreed_besides: str | None,
) -> Path:
    """An environment in front of the packages of the base, into which `fill` installs the lists.

    `agreed_besides` is what a release's resolution has besides these packages; None if there is nothing to agree on.
    """
    root, parents = Path.cwd(), base.site_packages

    def build(target: Path, resolution: str = "") -> None:
        layers.create(target, base, parents)
        fill(target, resolution)
        if parents:
            layers.inherit_launchers(base, target)
        layers.provide_pip(target, parents)

    inherited = [str(path) for path in layers.distributions(parents).values()]
    key = [*key, parents, inherited]
    for wanted in lists:
        key.append([wanted.packages, wanted.files, wanted.sources.settings, digest(wanted.sources.paths, root)])
    cache = local / PACKAGES if any(wanted.sources.can_change for wanted in lists) else environment.cache(local)
    if must_agree(local) and agreed_besides is not None:
        unkeyed = parents if release() else []  # the tasks of a run agree only if their nodes have the same packages
        made = agreed_environment(
            base, key, cache, build, lambda path: constraints_of(path, unkeyed) + agreed_besides, local
        )
    else:
        made = cached(base, key, cache, build)
    if replaced := layers.replaced(parents, made):
        warn(f"the run's requirements replace the preinstalled {', '.join(replaced)}")
    return made


def _with_conda(
    base: Base, conda: CondaEnvironment, packages: Sequence[str], files: Sequence[str], local: Path
) -> Path:
    """An environment with the pip section and the run's other requirements, in front of the conda packages."""
    agreed = conda_prefix.builds_in(agreed_resolution(local)) if release() else []
    prefix = conda_prefix.prefix_for(conda, agreed, lambda: _python_with("rattler", "py-rattler", local), local)
    before = dict(os.environ)
    conda_prefix.activate(prefix, conda)
    has_python = (prefix / "bin/python").exists()
    inner = Base.of(str(prefix / "bin/python")) if has_python else base
    section = _requirements(inner, conda["pip"], (), Path(conda["directory"]).resolve())
    others = _requirements(inner, packages, files, Path.cwd())

    def fill(target: Path, resolution: str) -> None:
        if conda["pip"]:
            pip_install.install_pip_section(section, conda["pip"], target, resolution)
        if others.what:
            arguments = [*constraint_arguments(resolution, target), *others.arguments]
            pip_install.run_pip(others, target, arguments, others.what)
            compile_bytecode(target)
        if has_python:
            conda_prefix.link_data(prefix, target)

    builds = conda_prefix.resolution_of(prefix)
    made = _layer(inner, [section, others], [str(prefix)], fill, local, builds)
    if release() and not agreed and conda_prefix.builds_in(agreed_resolution(local)) != conda_prefix.builds_in(builds):
        os.environ.clear()  # another replica's offer has won
        os.environ.update(before)
        return _with_conda(base, conda, packages, files, local)
    return made


def _with_script(base: Base, script: InlineScript, local: Path) -> Path:
    """The environment that `uv run` makes for a script with inline metadata."""
    import shutil

    root, path = Path.cwd(), Path(script["path"]).resolve()
    lock = path.with_name(f"{path.name}.lock")
    shares_lock = _shares_lock(lock, local)

    def build(target: Path, resolution: str = "") -> None:
        uv, options = _uv(local), ["--script", str(path), "--python", base.python]
        what = f"the dependencies of {path.name}"
        if resolution:
            lock.write_text(resolution, "utf-8")
        elif shares_lock:
            install(what, [uv, "lock", *options], target)
        locked = ["--frozen" if shares_lock else "--locked"] if lock.exists() else []
        install(what, [uv, "sync", "--active", *options, *locked], target, {"VIRTUAL_ENV": str(target)})
        compile_bytecode(target)
        if shares_lock:
            shutil.move(lock, target / "uv.lock")
        layers.provide_pip(target, [])

    sources = Sources(root, (), os.environ)
    directories = [directory for directory in path.parents if directory.is_relative_to(root)]
    configuration = [file for directory in directories for file in _uv_configuration(directory)]
    files = [*(root / name for name in script["files"]), *sources.paths, *configuration]
    key = [script["metadata"], sources.settings, digest(files, root)]
    cache = local / PACKAGES if script["can_change"] else environment.cache(local)
    if shares_lock:
        return agreed_environment(base, [*key, UNLOCKED], cache, build, _resolution_of, local)
    return cached(base, key, cache, build)


def _shares_lock(lock: Path, local: Path) -> bool:
    """Whether several tasks agree on a lock that was not uploaded. Removes an earlier attempt's lock."""
    if not must_agree(local) or (lock.exists() and not (local / OWN / UNLOCKED).exists()):
        return False
    (local / OWN / UNLOCKED).touch()
    lock.unlink(missing_ok=True)
    return True


def _with_poetry(base: Base, project: PoetryProject, local: Path) -> tuple[Path, list[OwnPackages]]:
    """The environment of a Poetry project, whose packages the submitter has selected."""
    root = Path.cwd()
    editable = [package for package in project["packages"] if package.get("is_editable")]
    packages = project["packages"]
    own = []
    if editable and project["is_complete"]:
        packages = [package for package in packages if package not in editable]
        own.append(OwnPackages(["-r", poetry_sources.write_project(local / PACKAGES / "editable", project, editable)]))
    if project["is_package"]:
        advice = "If the project is no package, set `package-mode = false` in [tool.poetry]"
        own.append(OwnPackages(["--no-config", "-e", str(root / project["directory"])], advice))

    def build(target: Path, resolution: str = "") -> None:
        layers.create(target, base, [])
        if packages:
            poetry_sources.install_packages(
                project, packages, _uv(local), target, constraint_arguments(resolution, target)
            )
            compile_bytecode(target)
        layers.provide_pip(target, [])

    sources = Sources(root, map(poetry_sources.requirement, packages), os.environ)
    key = [project, sources.settings, digest(sources.paths, root)]
    can_change = not project["is_complete"] and (sources.can_change or editable)
    cache = local / PACKAGES if can_change else environment.cache(local)
    if must_agree(local) and not project["is_complete"]:
        return agreed_environment(base, key, cache, build, constraints_of, local), own
    return cached(base, key, cache, build), own


def _with_project(base: Base, name: str, pins: Pins, local: Path) -> tuple[Path, list[OwnPackages]]:
    """The environment of a uv project: its dependencies are cached, and its own packages are this task's."""
    import shutil

    uv = _uv(local)
    project, top, root = _locate(name, pins, local)
    selection = [f"--extra={extra}" for extra in pins.get("extras", ())]
    selection += [f"--group={group}" for group in pins.get("groups", ())]
    common = ["--project", str(project), "--python", base.python, *selection]
    lock = top / "uv.lock"
    shares_lock = _shares_lock(lock, local)

    def synchronize(target: Path, resolution: str) -> list[str]:
        if resolution:
            lock.write_text(resolution, "utf-8")
        # To check the lock, uv may build workspace members that were not uploaded.
        locked = ["--frozen" if resolution or "place" in pins else "--locked"] if lock.exists() else []
        install("the project's dependencies", [uv, "sync", *common, *locked, "--no-install-local"], target)
        listing = target / "requirements.txt"
        install("", [uv, "export", *common, "-q", "--frozen", "--no-annotate", "-o", str(listing)], target)
        lines = listing.read_text("utf-8").replace("\\\n", "").splitlines()
        listing.unlink()
        if shares_lock:
            shutil.copyfile(lock, target / lock.name)
        return [line for line in lines if line.startswith(("-e ", ".", "/"))]

    def install_selected(target: Path, resolution: str) -> list[str]:
        layers.create(target, base, [])
        options = [*selection, *(f"--group={group}" for group in pins.get("default_groups", ()))]
        own = install_selection(uv, project, top, [*options, *constraint_arguments(resolution, target)], target)
        return [*own, f"-e ./{os.path.relpath(project, top)}"] if pins.get("is_package") else own

    def build_dependencies(target: Path, resolution: str = "") -> None:
        try:
            own = (install_selected if resolution.startswith(CONSTRAINTS_HEAD) else synchronize)(target, resolution)
        except InstallFailed:
            if resolution or lock.exists():
                raise
            say("uv cannot lock all extras and groups of the project")
            own = install_selected(target, "")
        compile_bytecode(target)
        (target / LOCAL_PACKAGES).write_text("\n".join(own))
        layers.provide_pip(target, [])

    roots = dict.fromkeys([root, local / "code"] if "place" in pins else [root])
    described = [path for pattern in PROJECT_FILES for tree in roots for path in sorted(tree.rglob(pattern))]
    described += [Path(os.path.normpath(top / name)) for name in (*pins.get("wheels", ()), *pins.get("lists", ()))]
    sources = Sources(Path.cwd(), (), os.environ)
    key = [os.path.relpath(project, root), selection, sources.settings, digest([*described, *sources.paths], root)]
    cache = local / PACKAGES if pins.get("can_change") else environment.cache(local)
    if shares_lock:
        dependencies = agreed_environment(base, [*key, UNLOCKED], cache, build_dependencies, _resolution_of, local)
        if (dependencies / lock.name).exists():
            shutil.copyfile(dependencies / lock.name, lock)  # for a program that calls `uv run`
    else:
        dependencies = cached(base, key, cache, build_dependencies)
    own = dependencies / LOCAL_PACKAGES
    return dependencies, [OwnPackages(["--directory", str(top), "-r", str(own)])] if own.read_text() else []


def _resolution_of(dependencies: Path) -> str:
    lock = dependencies / "uv.lock"
    return lock.read_text("utf-8") if lock.exists() else constraints_of(dependencies)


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
        copy = local / OWN / "project-copy"
        project = shutil.copytree(project, copy, dirs_exist_ok=True, copy_function=shutil.copyfile)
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
        raise InstallFailed(". ".join(filter(None, [str(failure), packages.advice]))) from None


def _uv(local: Path) -> str:
    """In an image, the package uv may have its program outside `PATH`. Without the program, pip installs uv."""
    if program := environment.uv():
        return program
    import subprocess

    command = [sys.executable, "-c", "import uv; print(uv.find_uv_bin())"]
    found = subprocess.run(command, cwd=local, capture_output=True, text=True, check=False)
    if found.returncode == 0:
        return found.stdout.splitlines()[-1]
    return str(_tool("uv", local) / "bin/uv")


def _python_with(module: str, package: str, local: Path) -> str:
    """orch's own Python has its dependencies, and an image gets the package from pip."""
    import importlib.util

    return sys.executable if importlib.util.find_spec(module) else str(_tool(package, local) / "bin/python")


def _tool(package: str, local: Path) -> Path:
    return _with_requirements(Base.of(sys.executable), ["--ignore-installed", package], (), local, is_tool=True)


def _uv_configuration(root: Path) -> list[Path]:
    pyproject = root / "pyproject.toml"
    is_read = pyproject.is_file() and b"tool.uv" in pyproject.read_bytes()
    return [root / "uv.toml", *([pyproject] if is_read else [])]
