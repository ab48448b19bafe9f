"""Warns of an upload that consists mostly of data that the cluster already has under a name."""

from __future__ import annotations

import logging
from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from orch.model.errors import OrchError
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.transfers import parents
from orch.sdk.launch.uploads.project_files import Tree

log: Final = logging.getLogger("orch.sdk")

MIN_BYTES: Final = 1 << 20
"""A smaller upload costs little, and an equal size could be chance."""
NEAR: Final = 0.02
"""The share of its size by which a local copy may have changed. A wider margin would match unrelated data."""


def warn_of_named_copies(client: Client, namespace: str, tree: Tree) -> None:
    sizes = {name: stamp[0] for name, stamp in tree.files.items()}
    if sum(sizes.values()) < MIN_BYTES:
        return
    with suppress(OrchError):  # a token or a server without named data
        names = api.get_data(namespace=namespace).send(client)
        versions = {one["Size"]: one["Ref"] for name in names for one in name["Versions"] or ()}
        exact = named_copies(sizes, versions)
        copies = exact or named_copies(sizes, versions, margin=NEAR)
        if copies:
            how = "exactly" if exact else "about"
            found = ", ".join(f"{path} has {how} the size of {ref}" for path, ref in copies.items())
            log.warning(
                "most of the upload looks like named data: %s. Use -exclude for these paths, and -input to read them",
                found,
            )


def named_copies(sizes: Mapping[str, int], versions: Mapping[int, str], *, margin: float = 0) -> dict[str, str]:
    """The files and directories whose size is that of a version, if they make up most of the upload.

    Only sizes are compared, since the lists of the versions' files may be larger than the upload.
    """
    if not versions:
        return {}
    by_directory: defaultdict[str, int] = defaultdict(int)
    for name, size in sizes.items():
        by_directory[name[: name.rfind("/") + 1]] += size
    totals = Counter({name: size for name, size in sizes.items() if size >= MIN_BYTES})
    for directory, size in by_directory.items():
        for path in parents(directory):
            totals[path] += size
    copies: dict[str, str] = {}
    for path in sorted(totals, key=len):
        if totals[path] < MIN_BYTES or not copies.keys().isdisjoint(parents(path)):
            continue
        near = [size for size in versions if abs(size - totals[path]) <= margin * size]
        if near:
            copies[path] = versions[near[0]]
    return copies if 2 * sum(totals[path] for path in copies) > sum(sizes.values()) else {}
