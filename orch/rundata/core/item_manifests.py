"""A manifest that has the outputs of several items of an array, each below the item's index."""

from __future__ import annotations

import posixpath
from collections.abc import Sequence

from msgspec.structs import replace

from orch.rundata.core.manifest import Entry, Manifest


def outputs_by_item(manifest: Manifest, declared: Sequence[str], prefix: bytes = b"") -> dict[int, list[Entry]]:
    """The entries below `prefix`, with paths from the working directory, and with relative links.

    A task is not trusted, so only the declared paths count.
    """
    roots = tuple(f"{name}/".encode("utf-8", "surrogateescape") for name in declared)
    outputs: dict[int, list[Entry]] = {}
    for entry in manifest.entries:
        index, _, path = entry.path.removeprefix(prefix).partition(b"/")
        if not (index.isdigit() and len(index) < 20 and (path + b"/").startswith(roots)):
            continue
        target = entry.target
        if linked := manifest.linked_path(entry):
            target = posixpath.relpath(b"/" + linked, b"/local/code/" + posixpath.dirname(path))
        outputs.setdefault(int(index), []).append(replace(entry, path=path, target=target))
    return outputs
