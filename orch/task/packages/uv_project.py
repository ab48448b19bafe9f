"""Installs the selected dependencies of a uv project for which uv cannot make a lock."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path

from . import layers
from .installer import install


def install_selection(uv: str, project: Path, top: Path, options: Sequence[str], target: Path) -> list[str]:
    """A lock covers all extras, groups and platforms, of which this run needs only some.

    Returns the requirements, relative to `top`, of the local packages. Those belong to one task's upload, so they do
    not stay in `target`. Raises: InstallFailed.
    """
    from urllib.parse import unquote, urlsplit

    python = ["--python", str(target / "bin/python")]
    command = [uv, "pip", "install", *python, "-r", "pyproject.toml", *options]
    install("only the selected dependencies of the project", command, target, directory=project)
    local = {}
    for name, path in layers.distributions([layers.site_packages(target)]).items():
        origin = path / "direct_url.json"
        described = json.loads(origin.read_bytes()) if origin.exists() else {}
        if "dir_info" in described:
            directory = os.path.relpath(Path(unquote(urlsplit(described["url"]).path)).resolve(), top.resolve())
            local[name] = f"-e ./{directory}" if described["dir_info"].get("editable") else f"./{directory}"
    if local:
        install("", [uv, "pip", "uninstall", "-q", *python, *local], target)
    return list(local.values())
