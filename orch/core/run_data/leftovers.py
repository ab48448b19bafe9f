"""Finds the files of a published directory that the successful attempt did not write, and warns of them.

A *leftover* is a file that an earlier attempt, or the run that was resumed, has written.

Example: an attempt writes `out/part-1` and `out/part-2`, and fails. The retry finds no checkpoint, starts over, and
writes only `out/part-1`. The version would have a stale `part-2`, so a warning names that file. With `:fresh`, the
node removes `out/` before the retry. If the retry had found a checkpoint, `part-2` would be part of the work that the
retry continues, and would stay without a warning.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from orch.core.run_data.data_trees import root_of_output, subtree
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.core.run_data.tree import Baseline, Listing, Paths, Status, ancestors, is_within, listed, shown
from orch.model.run_data.data_refs import FRESH
from orch.task.pasting import shell_word


class Start(msgspec.Struct, frozen=True, kw_only=True):
    """The files that one start of a task has found, for a comparison when the task publishes."""

    has_checkpoint: bool = False
    """Whether an earlier attempt or run has left files in the checkpoint directory."""
    leftovers: Listing = {}


def plan_start(listing: Listing, baseline: Baseline, paths: Paths, fresh: Sequence[bytes]) -> tuple[Start, list[bytes]]:
    """Decide what a start keeps. Returns what the start will find, and the paths to remove before the start.

    The `listing` has the checkpoint and the published paths.
    """
    leftovers = {path: status for path, status in listing.items() if _is_leftover(path, status, baseline)}
    if any(map(paths.in_checkpoint, leftovers)):
        # The program continues, and may not write its earlier outputs again.
        return Start(has_checkpoint=True, leftovers=leftovers), []
    # The checkpoint directory exists at each start, even inside a fresh directory.
    checkpoint_and_parents = ancestors([paths.checkpoint + b"/"])
    removed = {path for path in listing if is_within(path, fresh) and path not in checkpoint_and_parents}
    remaining = {path: status for path, status in leftovers.items() if path not in removed}
    return Start(leftovers=remaining), sorted(removed)


def _is_leftover(path: bytes, status: Status, baseline: Baseline) -> bool:
    if status.kind is Kind.DIRECTORY:
        return False
    # The store has restored the file, or an earlier start on this node has written the file.
    return path in baseline.restored or not baseline.is_untouched(path, status)


def with_leftovers(final: Manifest, start: Start, listing: Listing) -> Manifest:
    """Mark exactly the leftovers that the last start has not touched as `is_restored`.

    The manifest's own marks compare with the allocation's first start, and so miss a restart on the same node.
    """

    def marked(entry: Entry) -> Entry:
        if entry.kind is Kind.DIRECTORY:
            return entry
        found = start.leftovers.get(entry.path)
        is_untouched = found is not None and found == listing.get(entry.path)
        return replace(entry, is_restored=is_untouched)

    return replace(final, entries=tuple(map(marked, final.entries)))


def origins(version: Manifest) -> dict[bytes, str]:
    """The files of a version that the successful attempt did not write, each with where it came from."""
    found = {entry.path: "upload" for entry in version.unchanged if entry.kind is not Kind.DIRECTORY}
    for entry in version.entries:
        if entry.is_restored and entry.kind is not Kind.DIRECTORY:
            found[entry.path] = "earlier attempt"
    return found


def warning_of(name: str, root: bytes, version: Manifest, *, has_checkpoint: bool) -> str:
    """The warning about a version's inherited files.

    Empty if the successful attempt wrote all files, or continued the attempts that wrote the rest.
    """
    findings = []
    # An empty file, such as `.gitkeep`, carries no stale data.
    uploaded = [entry.path for entry in version.unchanged if entry.kind is Kind.FILE and entry.size]
    if uploaded:
        findings.append(f"uploaded files that the run did not write: {listed(uploaded)}")
    leftovers = sorted(path for path, origin in origins(version).items() if origin != "upload")
    if leftovers and not has_checkpoint:
        findings.append(
            f"files of an earlier attempt, although the run did not continue from a checkpoint: {listed(leftovers)}"
        )
    if not findings:
        return ""
    if root.startswith(b"local/code/"):  # the directory of `orch run`
        advice = f"use -publish {shell_word(f'{name}:{shown(root)}{FRESH}')}"
    else:
        advice = f'add fresh = ["{shown(root)}"] beside publish'
    return f"{name} also gets {'; and '.join(findings)}. To leave them out, {advice}"


def named_afterwards(name: str, generation: Manifest, output: str) -> tuple[Manifest, str]:
    """The files of a finished run's output, and the warning of a version with those files. Raises: UserError.

    Only the node knew whether the last attempt found a checkpoint, so a run with a checkpoint counts as continued.
    """
    root = root_of_output(generation, output)
    files = subtree(generation, root)
    return files, warning_of(name, root, files, has_checkpoint=bool(generation.checkpoint))
