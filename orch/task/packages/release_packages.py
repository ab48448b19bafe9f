"""Gives all replicas of an endpoint's release the package versions that its first replica has resolved.

The ranks of a gang and the workers of an array or a map agree likewise, if their environments have the same key. Their
nodes may have cached different versions, and a run may span platforms that have no common resolution.

A *resolution* is the text of a constraints file or of a `uv.lock`. A blob is written once, so the first offer wins.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Sequence
from pathlib import Path

from ..environment import RELEASE_VARIABLE
from ..layout import OWN
from . import layers
from .environment_cache import COMPLETE, cached, path_of
from .installer import InstallFailed
from .layers import Base

BLOB_PREFIX = "private-packages-"
"""`PACKAGES_PREFIX` of `model/run_data/names.py`, which a task cannot import."""
CONSTRAINTS_HEAD = "# The versions of the release's first replica"
COPY = ".orch-resolution"
"""In `local`, so that a restart in place needs no server."""
SEVERAL_TASKS = f"{OWN}/several-tasks"
"""In `local` of each task of such a run."""


def release() -> str:
    """The ID of this task's release; empty in a run."""
    return os.environ.get(RELEASE_VARIABLE, "")


def must_agree(local: Path) -> bool:
    """Whether other tasks need the same versions as this task."""
    return bool(release()) or (local / SEVERAL_TASKS).exists()


def agreed_environment(
    base: Base,
    key: Sequence[object],
    cache: Path,
    build: Callable[[Path, str], None],
    resolution_of: Callable[[Path], str],
    local: Path,
) -> Path:
    """As `cached`. `build` gets the release's resolution, or "" to resolve the packages itself."""
    name = release() or f"run-{path_of(base, key, cache).name}"
    agreed = _resolution(name, local)
    if not agreed or (path_of(base, key, cache) / COMPLETE).exists():
        usual = cached(base, key, cache, lambda target: build(target, ""))
        own = resolution_of(usual)
        agreed = agreed or _offer(name, own, local)
        if own == agreed:
            return usual
    try:
        return cached(base, [*key, agreed], cache, lambda target: build(target, agreed))
    except InstallFailed as failure:
        if not release():
            raise InstallFailed(f"{failure}. Each task needs the versions of the run's first task: pin them") from None
        raise InstallFailed(
            f"{failure}. A replica needs the versions of its release's first replica; `orch serve` makes a new release"
        ) from None


def agreed_resolution(local: Path) -> str:
    """That of the release; empty if no replica has offered a resolution yet."""
    return _resolution(release(), local)


def _resolution(name: str, local: Path) -> str:
    from .. import node_api

    if not release():
        return (node_api.find(BLOB_PREFIX + name) or b"").decode()
    copy = local / COPY
    if not copy.exists():
        if not (content := node_api.find(BLOB_PREFIX + name)):
            return ""
        with copy.with_suffix(".new").open("wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        copy.with_suffix(".new").replace(copy)
    return copy.read_text("utf-8")


def _offer(name: str, resolution: str, local: Path) -> str:
    """Returns the resolution that has won."""
    from .. import node_api

    try:
        node_api.put(BLOB_PREFIX + name, resolution.encode())
    except node_api.Rejected:
        if not _resolution(name, local):
            raise
    return _resolution(name, local)


def constraints_of(environment: Path, parents: Sequence[str] = ()) -> str:
    """The resolution of an environment, with the preinstalled packages that may have met a requirement."""
    site = layers.site_packages(environment)
    lines = [CONSTRAINTS_HEAD]
    for name, path in sorted(layers.distributions([site, *parents]).items()):
        origin = path / "direct_url.json"
        if path.parent != site or not origin.exists():
            lines.append(f"{name}=={layers.version_of(path)}")
        elif checkout := json.loads(origin.read_bytes()).get("vcs_info"):
            commit = checkout["commit_id"]
            if release() and checkout.get("requested_revision") != commit:
                raise InstallFailed(f"replicas could get different commits of {name}: end its URL with @{commit}")
    return "\n".join(lines)


def constraint_arguments(resolution: str, target: Path) -> list[str]:
    """For pip or uv."""
    if not resolution:
        return []
    path = target / "release-constraints.txt"
    path.write_text(resolution, "utf-8")
    return ["-c", path.as_uri()]  # uv splits this option's value at spaces
