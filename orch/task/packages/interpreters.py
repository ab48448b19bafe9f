"""Chooses the Python of a run: this interpreter, another of the node, or a download by uv."""

from __future__ import annotations

import json
import os
import sys

from .. import environment
from .versions import allows, numbers, shown

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from .pins import PythonRequest

INTERPRETERS = "ORCH_PYTHON_INTERPRETERS"
"""The variable with the node's interpreters by version, as JSON."""
DOWNLOADS = "ORCH_PYTHON_DOWNLOADS"
"""The variable that is 1 if the node lets uv download an interpreter."""


def choose(request: PythonRequest, local: str) -> str:
    """The path of the interpreter. Exits if the request cannot be met."""
    own = "{}.{}.{}".format(*sys.version_info)
    installed = {**json.loads(os.environ.get(INTERPRETERS) or "{}"), own: sys.executable}
    if versions := [version for version in installed if allows(request["specifier"], version)]:
        return str(installed[min(versions, key=lambda version: _distance(version, own))])
    may_download = os.environ.get(DOWNLOADS) == "1" and downloads_allowed(dict(os.environ))
    if may_download and (python := _download(request["specifier"], local)):
        return python
    sys.exit(unavailable(request, "this task has only " + ", ".join(sorted(installed, key=numbers))))


def downloads_allowed(variables: Mapping[str, str]) -> bool:
    return variables.get("UV_PYTHON_DOWNLOADS") not in ("never", "false", "0")


def unavailable(request: PythonRequest, offer: str) -> str:
    text = f"{request['source']} needs Python {shown(request['specifier'])}, but {offer}"
    if request.get("in_image"):
        return f"{text}: choose an image with that version, or another version with -python or python="
    return (
        f"{text}: choose another version with -python or python=, add an interpreter with the node option "
        "python.interpreters, or use -image or image= with that version"
    )


def _distance(version: str, own: str) -> tuple[bool, int, int]:
    """This interpreter comes first, then the nearest minor version with its newest patch."""
    _, minor, patch = numbers(version)[:3]
    return version != own, abs(minor - numbers(own)[1]), -patch


def _download(specifier: str, local: str) -> str:
    """An interpreter in the namespace's cache; empty if uv cannot get it."""
    import subprocess  # slow, and a run whose Python is installed does without
    from pathlib import Path

    from .. import proxy_access
    from . import certificates

    uv = environment.uv()
    if not uv:
        return ""
    cache = environment.cache(Path(local))
    directory = cache / "pythons"
    variables = {**certificates.uv_variables(), **os.environ, "UV_PYTHON_INSTALL_DIR": str(directory)}
    variables["UV_CACHE_DIR"] = str(cache / "uv")
    variables.pop("UV_PYTHON_PREFERENCE", None)  # uv rejects this variable beside --managed-python
    find = [uv, "python", "find", "--no-config", "--no-project", "--system", "--managed-python", specifier]

    def cached(errors: int | None) -> str:
        done = subprocess.run(find, env=variables, stdout=subprocess.PIPE, stderr=errors, text=True, check=False)
        return done.stdout.strip()

    if python := cached(subprocess.DEVNULL):
        return python
    print(f"installing Python {shown(specifier)}", file=sys.stderr, flush=True)
    with proxy_access.through_host() as proxy:
        install = [uv, "python", "install", "--no-config", "--no-bin", specifier]
        subprocess.call(install, env=variables | proxy, stdout=sys.stderr)
    return cached(None)
