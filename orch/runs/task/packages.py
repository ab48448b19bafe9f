"""Installs the packages of a run into a virtual environment, once for each node and namespace."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import platform
import shutil
import subprocess
import sys
import sysconfig
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

from . import certificates, environment, layers
from .layers import Base
from .pins import SURROUNDINGS, Pins
from .plan import Plan
from .requirements import Sources, installer_arguments

UNUSED_SECONDS = 7 * 86400
COMPLETE = ".complete"
LOCAL_PACKAGES = "local-packages.txt"
"""In the environment of a project's dependencies: the project's own packages, which each task installs."""
PROJECT_FILES = ("pyproject.toml", "uv.lock", "uv.toml", "setup.py", "setup.cfg", "requirements*.txt")
"""The files that determine a project's dependencies."""
MIB_PER_INSTALLER = 256
"""Each of uv's installers starts an interpreter to compile bytecode."""
PROGRESS_SECONDS = 10.0


class InstallFailed(Exception):
    """The installer has printed the reason."""


def prepare(plan: Plan, python: str, local: Path) -> Path:
    """The environment that the plan describes, made from this interpreter. Exits if the installation fails."""
    base, pins = Base.of(python), plan.get("pins", {})
    packages, files = plan.get("pip") or (), plan.get("requirements") or ()
    try:
        if plan.get("project"):
            return _with_project(base, plan["project"], pins, local)
        if "poetry" in pins:
            return _with_poetry(base, packages, pins, local)
        if pins.get("inline"):
            try:
                return _with_requirements(base, [*packages, *pins["inline"]], files, local)
            except InstallFailed as failure:
                _warn(f"{failure}. The run starts without the dependencies in the script's inline metadata")
        return _with_requirements(base, packages, files, local)
    except InstallFailed as failure:
        sys.exit(str(failure))


def _with_requirements(
    base: Base, packages: Sequence[str], files: Sequence[str], local: Path, constraints: Sequence[str] = ()
) -> Path:
    """An environment with these packages in front of the packages of the base."""
    root, includes = Path.cwd(), [word for name in files for word in ("-r", name)]
    sources = Sources(root, [*packages, *(f"-r {name}" for name in files)], os.environ)
    configuration = [root / "uv.toml", *(path for path in [root / "pyproject.toml"] if _configures_uv(path))]
    parents = base.site_packages

    def build(target: Path) -> None:
        layers.create(target, base, parents)
        arguments = [*includes, *installer_arguments(packages)]
        if constraints:
            (target / "constraints.txt").write_text("\n".join(constraints))
            arguments = ["-c", str(target / "constraints.txt"), *arguments]
        what, python = " ".join([*packages, *includes]), str(target / "bin/python")
        uv = environment.uv()
        if what and uv:
            if sources.has_extra_index and "UV_INDEX_STRATEGY" not in os.environ:
                # As with pip, a version that the extra index lacks comes from the default index.
                arguments = ["--index-strategy", "unsafe-first-match", *arguments]
            with layers.showing(parents, target):
                _install(what, [uv, "pip", "install", "--python", python, "--compile-bytecode", *arguments], target)
        elif what:
            _install(what, [python, "-m", "pip", "install", *arguments], target)
        if parents:
            layers.inherit_launchers(base, target)

    inherited = [str(path) for path in layers.distributions(parents).values()]
    content = _digest([*sources.paths, *configuration], root)
    key = [sorted(packages), list(files), list(constraints), sources.settings, parents, inherited, content]
    made = _cached(base, key, local / "packages" if sources.can_change else environment.cache(local), build)
    if replaced := layers.replaced(parents, made):
        _warn(f"the run's requirements replace the preinstalled {', '.join(replaced)}")
    return made


def _with_poetry(base: Base, packages: Sequence[str], pins: Pins, local: Path) -> Path:
    """The environment of a Poetry project, which the submitter has turned into requirements and constraints."""
    uv = environment.uv() or _installed_uv(local)
    dependencies = _with_requirements(base._replace(site_packages=[]), packages, (), local, pins["constraints"])
    if not pins["is_package"]:
        return dependencies
    try:
        return _with_own(base, dependencies, [uv, "pip", "install", "-e", str(Path(pins["poetry"]).resolve())], local)
    except InstallFailed as failure:  # many applications are no package, and do not say so
        _warn(f"{failure}. The run starts with only the dependencies, as after `poetry install --no-root`")
        return dependencies


def _with_project(base: Base, name: str, pins: Pins, local: Path) -> Path:
    """The environment of a uv project: its dependencies are cached, and its own packages are this task's."""
    uv = environment.uv() or _installed_uv(local)
    project, top, root = _locate(name, pins, local)
    selection = [f"--extra={extra}" for extra in pins.get("extras", ())]
    selection += [f"--group={group}" for group in pins.get("groups", ())]
    common = ["--project", str(project), "--python", base.python, *selection]

    def build_dependencies(target: Path) -> None:
        # To check the lock, uv may build workspace members that were not uploaded.
        locked = ["--frozen" if "place" in pins else "--locked"] * (top / "uv.lock").exists()
        command = [uv, "sync", *common, *locked, "--no-install-local", "--compile-bytecode"]
        try:
            _install("the project's dependencies", command, target)
        except InstallFailed as failure:
            if locked:
                raise
            package = name if name == "." else f"./{name}"
            raise InstallFailed(
                f"{failure}. Without a uv.lock, uv first resolves all extras and groups. To install only the project "
                f"and its dependencies, as pip does, replace -project with `-pip {package}`"
            ) from None
        listed = subprocess.check_output([uv, "export", *common, "--frozen", "--no-hashes", "--no-annotate"], text=True)
        own = [line for line in listed.splitlines() if line.startswith(("-e ", ".", "/"))]
        (target / LOCAL_PACKAGES).write_text("\n".join(own))

    roots = dict.fromkeys([root, local / "code"] if "place" in pins else [root])
    described = [path for pattern in PROJECT_FILES for tree in roots for path in sorted(tree.rglob(pattern))]
    sources = Sources(Path.cwd(), (), os.environ)
    key = [os.path.relpath(project, root), selection, sources.settings, _digest([*described, *sources.paths], root)]
    dependencies = _cached(base, key, environment.cache(local), build_dependencies)
    own = dependencies / LOCAL_PACKAGES
    command = [uv, "pip", "install", "--directory", str(top), "-r", str(own)]
    return _with_own(base, dependencies, command if own.read_text() else [], local)


def _locate(name: str, pins: Pins, local: Path) -> tuple[Path, Path, Path]:
    """The directories of a project, of its lock, and of all that the project may refer to."""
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


def _with_own(base: Base, dependencies: Path, command: Sequence[str], local: Path) -> Path:
    """This task's environment in front of `dependencies`. The command, if any, installs the project's packages."""

    def build(target: Path) -> None:
        layers.create(target, base, [str(layers.site_packages(dependencies))])
        layers.copy_scripts(dependencies, target)
        if command:
            _install("the project", [*command, "--no-deps", "--python", str(target / "bin/python")], target)

    return _cached(base, [str(dependencies)], local / "packages", build)


def _installed_uv(local: Path) -> str:
    """For an image without uv."""
    return str(_with_requirements(Base.of(sys.executable), ["uv"], (), local) / "bin/uv")


def _configures_uv(pyproject: Path) -> bool:
    return pyproject.is_file() and b"tool.uv" in pyproject.read_bytes()


def _warn(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr, flush=True)


def concurrency() -> dict[str, str]:
    """uv's defaults follow the CPUs of the host, whose interpreters may not fit in the run's memory."""
    affordable = int(os.environ.get("NOMAD_MEMORY_LIMIT") or 0) // MIB_PER_INSTALLER
    installs = max(min(affordable, os.cpu_count() or 1), 1)
    return {"UV_CONCURRENT_INSTALLS": str(installs), "UV_CONCURRENT_BUILDS": str(min(installs, environment.cpus()))}


def _install(what: str, command: Sequence[str], target: Path) -> None:
    print(f"installing {what}", file=sys.stderr, flush=True)
    cache = environment.cache(target.parents[1])
    defaults = {**certificates.uv_variables(), "UV_CACHE_DIR": str(cache / "uv"), "UV_PYTHON_DOWNLOADS": "never"}
    if target.parent != cache:
        defaults["UV_LINK_MODE"] = "copy"  # hard links do not cross mounts
    variables = {**defaults, **concurrency(), **os.environ, "UV_PROJECT_ENVIRONMENT": str(target)}
    variables.pop("VIRTUAL_ENV", None)  # uv warns if this names another environment
    begun = time.monotonic()
    with subprocess.Popen(command, stdout=sys.stderr, env=variables) as installer:
        while installer.returncode is None:
            try:
                installer.wait(PROGRESS_SECONDS)
            except subprocess.TimeoutExpired:
                progress = f"still installing after {time.monotonic() - begun:.0f} s{_compiled(target)}"
                print(progress, file=sys.stderr, flush=True)
    if installer.returncode:
        raise InstallFailed(f"could not install {what}: see the installer's output above")


def _compiled(target: Path) -> str:
    """The progress of compiling bytecode, which uv does not show; empty before its start."""
    suffixes = Counter(name.rpartition(".")[2] for _, _, names in os.walk(target / "lib") for name in names)
    if not suffixes["pyc"]:
        return ""
    return f": compiled {min(suffixes['pyc'], suffixes['py'])} of {suffixes['py']} Python files"


# --- the cache ---------------------------------------------------------------------------------------------------


def _cached(base: Base, key: Sequence[object], cache: Path, build: Callable[[Path], None]) -> Path:
    """The environment with this key, built by one task while the others wait."""
    interpreter = [base.python, base.version, sysconfig.get_platform(), platform.machine(), platform.libc_ver()]
    target = cache / hashlib.sha256(json.dumps([interpreter, key], sort_keys=True).encode()).hexdigest()[:24]
    cache.mkdir(parents=True, exist_ok=True)
    os.set_inheritable(_lock(target.with_suffix(".used"), shared=True), True)
    target.with_suffix(".used").touch()
    try:
        building = _lock(target.with_suffix(".lock"), wait=False)
    except BlockingIOError:
        if not (target / COMPLETE).exists():
            print("waiting for another task on this node, which installs these packages", file=sys.stderr, flush=True)
        building = _lock(target.with_suffix(".lock"))
    try:
        if not (target / COMPLETE).exists():
            _evict(cache)
            shutil.rmtree(target, ignore_errors=True)
            build(target)
            _sync_file_system(building)
            (target / COMPLETE).touch()
    finally:
        os.close(building)
    return target


def _sync_file_system(descriptor: int) -> None:
    """After a power loss, an environment that is marked complete could otherwise have empty files for good."""
    try:
        import ctypes

        ctypes.CDLL(None).syncfs(descriptor)
    except (ImportError, AttributeError, OSError):  # not Linux, or an image's Python without ctypes
        if sys.platform != "win32":
            os.sync()


def _digest(paths: Iterable[Path], root: Path) -> str:
    """A hash of the names and contents of files and directories."""
    digest = hashlib.sha256()
    for path in (file for one in paths for file in _files(one)):
        digest.update(os.fsencode(f"\0{os.path.relpath(path, root)}\0{path.stat().st_size}\0"))
        with path.open("rb") as file:
            while block := file.read(1 << 20):
                digest.update(block)
    return digest.hexdigest()


def _files(path: Path) -> Iterator[Path]:
    found = sorted(path.rglob("*")) if path.is_dir() else [path]
    return (one for one in found if one.is_file() and "__pycache__" not in one.parts)


def _lock(path: Path, *, shared: bool = False, wait: bool = True) -> int:
    """Lock a file until the descriptor is closed. Raises: BlockingIOError."""
    if sys.platform == "win32":
        raise NotImplementedError
    import fcntl

    descriptor = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _evict(cache: Path) -> None:
    """Remove the environments that no task uses, and that none has started with for a week."""
    for used in cache.glob("*.used"):
        with contextlib.suppress(OSError):
            if time.time() - used.stat().st_mtime > UNUSED_SECONDS:
                descriptor = _lock(used, wait=False)
                (used.with_suffix("") / COMPLETE).unlink(missing_ok=True)
                shutil.rmtree(used.with_suffix(""), ignore_errors=True)
                os.close(descriptor)
