"""Runs uv or pip within the limits of a run, and shows the progress."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from .. import environment, proxy_access
from ..redaction import OF_RUN, without_url_credentials
from . import build_variables, certificates

UV_CACHE = "uv-2"
"""Not `uv`: a host's directory of that name may have files that runs have edited through hard links."""
DOWNLOADS = {"uv": ("archive-v0", "wheels-v8", "simple-v28", "git-v2"), "pip": ("http-v2",)}
"""The parts of each installer's cache that no variable affects. An installer with other names only downloads more."""
MIB_PER_INSTALLER = 256
"""Each installer is matched by an interpreter that compiles bytecode."""
PROGRESS_SECONDS = 10.0


class InstallFailed(Exception):
    """The installer has printed the reason."""

    def __str__(self) -> str:
        return _redacted(super().__str__())


def _redacted(text: str) -> str:
    return OF_RUN.text(without_url_credentials(text))


def say(text: str) -> None:
    print(_redacted(text), file=sys.stderr, flush=True)


def warn(text: str) -> None:
    say(f"warning: {text}")


def concurrency() -> dict[str, str]:
    """uv's defaults follow the CPUs of the host, whose interpreters may not fit in the run's memory."""
    affordable = int(os.environ.get("NOMAD_MEMORY_LIMIT") or 0) // MIB_PER_INSTALLER
    installs = max(min(affordable, os.cpu_count() or 1), 1)
    return {"UV_CONCURRENT_INSTALLS": str(installs), "UV_CONCURRENT_BUILDS": str(min(installs, environment.cpus()))}


def install(
    what: str,
    command: Sequence[str],
    target: Path,
    settings: Mapping[str, str] | None = None,
    *,
    directory: Path | None = None,
) -> None:
    """Run an installer with the run's variables and with `settings`. Without `what`, nothing is announced."""
    if what:
        say(f"installing {what}")
    cache = environment.cache(target.parents[1])
    defaults = {**certificates.uv_variables(), **_caches(cache), **concurrency(), "UV_PYTHON_DOWNLOADS": "never"}
    variables = {**defaults, **build_variables.visible(), **(settings or {}), "UV_PROJECT_ENVIRONMENT": str(target)}
    variables["PWD"] = str(directory or Path.cwd())
    if target.parent != cache or "UV_CACHE_DIR" in os.environ or variables.get("UV_LINK_MODE") == "symlink":
        variables["UV_LINK_MODE"] = "copy"  # a file that a run can edit has no link into a cached environment
    with proxy_access.through_host() as proxy:
        of_host = {name: value for name, value in proxy.items() if name not in (settings or {})}
        if _run(command, variables | of_host, target, directory):
            raise InstallFailed(f"could not install {what}: see the installer's output above")
    if any(target.glob("lib/*/site-packages/*.dist-info/uv_build.json")):
        mark_as_built(target)


def mark_as_built(target: Path) -> None:
    """Keep runs with other variables from reusing this environment."""
    (target / build_variables.BUILT_WITH).write_text(build_variables.digest())


def _caches(cache: Path) -> dict[str, str]:
    """An installer reuses a wheel that it has built, whatever the variables were. So only its downloads are shared."""
    own = cache / "builds" / build_variables.digest()
    for installer, shared in (("uv", cache / UV_CACHE), ("pip", cache / "pip")):
        (own / installer).mkdir(parents=True, exist_ok=True)
        for name in DOWNLOADS[installer]:
            (shared / name).mkdir(parents=True, exist_ok=True)
            with contextlib.suppress(FileExistsError):
                (own / installer / name).symlink_to(os.path.relpath(shared / name, own / installer))
    return {"UV_CACHE_DIR": str(own / "uv"), "PIP_CACHE_DIR": str(own / "pip")}


def compile_bytecode(target: Path) -> None:
    """Compile an environment's modules, which every run would otherwise compile again."""
    import pkgutil

    workers = os.environ.get("UV_CONCURRENT_INSTALLS") or concurrency()["UV_CONCURRENT_INSTALLS"]
    source = pkgutil.get_data(__name__, "bytecode.py")  # in a run, this package is in an archive
    assert source is not None
    command = [str(target / "bin/python"), "-S", "-W", "ignore", "-c", source.decode(), str(target / "lib"), workers]
    # No module of the upload, which is the working directory, may hide a module of the standard library.
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    _run(command, variables, target, directory=target)


def _run(command: Sequence[str], variables: Mapping[str, str], target: Path, directory: Path | None = None) -> int:
    """Run a step of an installation, and report its progress. Returns the exit code."""
    import subprocess

    begun = time.monotonic()
    with subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=sys.stderr, env=variables, cwd=directory
    ) as installer:
        while installer.returncode is None:
            try:
                installer.wait(PROGRESS_SECONDS)
            except subprocess.TimeoutExpired:
                say(f"still installing after {time.monotonic() - begun:.0f} s{_compiled(target)}")
    return installer.returncode


def _compiled(target: Path) -> str:
    """The progress of compiling bytecode; empty before its start."""
    suffixes: Counter[str] = Counter()
    for _, directories, names in os.walk(target / "lib"):
        suffixes.update(name.rpartition(".")[2] for name in names)
        if "tests" in directories:
            directories.remove("tests")
    if not suffixes["pyc"]:
        return ""
    return f": compiled {min(suffixes['pyc'], suffixes['py'])} of {suffixes['py']} Python files"
