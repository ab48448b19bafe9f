"""A node's decisions about the run data of items: what a worker may name, and which files belong to which item.

The items of a worker use one checkpoint directory in turns, but each item has generations of its own. A generation
therefore renames the files. For item 7 with the checkpoint `local/code/ckpt` and the output `local/code/out`:

| In the task's directory | In the item's generation |
|---|---|
| `local/code/ckpt/step` | `local/checkpoint/item-7/step` |
| `local/code/out/a`, after an attempt that has not succeeded | `interrupted/7/out/a` |
| `local/results/b`, likewise | `interrupted/7/parent/b`, and the link `places/parent` to `local` |

`node/task_hooks/items.py` and `node/run_data/tasks/item_data.py` do the I/O.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.core.run_data import manifest as manifests
from orch.core.run_data import tree
from orch.core.run_data.lineage import Lineage
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.core.run_data.places import places_for
from orch.model.runs.item_records import CHECKPOINTS, INTERRUPTED
from orch.task import layout

_SHARING_KEYS: Final = frozenset({"ipc_mode", "volumes", "mount", "mounts"})
"""The keys of a driver's config by which a task can reach the shared memory of the host or of another task."""
_PLACES: Final = b"places/"
_SIGNALLED: Final = 128
"""A shell or a container's first process reports a signal as an exit code above this number."""

Stamps = Mapping[bytes, tuple[int, int]]
"""The size and the modification time of files, by path."""


class Item(NamedTuple):
    """An item of an array or a call of a map, with the path of its checkpoint directory.

    `position` counts in the call log, and `number` is the index that the user sees.
    """

    position: int
    number: int
    checkpoint: bytes


def is_below_local(path: str) -> bool:
    """Whether a worker may name this path. The node acts with its own rights, so the path must not leave `local/`."""
    has_odd_part = not {"", ".", ".."}.isdisjoint(path.split("/"))
    return path.startswith("local/") and "\0" not in path and not has_odd_part


def has_private_ipc(config_keys: Iterable[str], *, has_own_root: bool) -> bool:
    """Whether only this task can use its System V shared memory, so that the worker may remove all segments."""
    return has_own_root and _SHARING_KEYS.isdisjoint(config_keys)


def covers_shared_memory(mount_paths: Iterable[str]) -> bool:
    """Whether one of a task's mounts supplies `/dev/shm`, whose files may then belong to others."""
    absolute_paths = (posixpath.normpath(posixpath.join("/", path)) for path in mount_paths)
    return not {"/dev", "/dev/shm"}.isdisjoint(absolute_paths)


def is_kill(signal: int, exit_code: int, *, was_stopped: bool) -> bool:
    """Whether a signal that orch has not sent ended the worker, as at the memory limit. The running item is blamed."""
    return not was_stopped and (signal != 0 or exit_code > _SIGNALLED)


def must_store_before_retry(lineage: Lineage) -> bool:
    """Whether a failed attempt's checkpoint is stored before the next attempt on the same worker.

    The retry of a short item stores nothing. The files are stored if the retry may have to replace them: the item has
    an earlier generation to go back to, or a save was cut off and the item must start over.
    """
    was_cut_off = lineage.exit is not None and bool(lineage.exit.reason_not_to_restore)
    return bool(lineage.base) or was_cut_off


def stamps_of(entries: Iterable[Entry]) -> dict[bytes, tuple[int, int]]:
    """The stamps by which `unchanged_paths` recognizes these entries."""
    return {entry.path: (entry.size, entry.mtime_ns) for entry in entries}


def unchanged_paths(listing: tree.Listing, uploaded: Stamps) -> set[bytes]:
    """The listed paths that are as the run has uploaded them, and so were not written by an item."""
    return {path for path, status in listing.items() if uploaded.get(path) == (status.size, status.mtime_ns)}


def initial_listing(listing: tree.Listing, uploaded: Stamps, checkpoint: bytes) -> tree.Listing:
    """The checkpoint as it was at the start of an item that has restored none: the uploaded files alone.

    A short item never talks to the node, so the node first lists the checkpoint when the item may have saved already.
    """
    files = unchanged_paths(listing, uploaded)
    initial = {checkpoint, *files, *tree.ancestors(files)}
    return {path: status for path, status in listing.items() if path in initial}


def moved(entries: Iterable[Entry], source: bytes, target: bytes) -> list[Entry]:
    """The entries of the tree `source`, as those of the tree `target`."""
    below = manifests.entries_below(entries, [source])
    return [replace(entry, path=target + entry.path.removeprefix(source)) for entry in below]


def item_generation(files: Manifest, item: Item, outputs: Collection[bytes]) -> Manifest:
    """The worker's files under the paths that an item's generation has. `outputs` are the paths of its outputs."""
    saved = moved(files.entries, item.checkpoint, CHECKPOINTS % item.number)
    output_entries = [entry for entry in files.entries if entry.path in outputs]
    prefix = INTERRUPTED + b"/%d/" % item.number
    places = places_for(output_entries, output_entries)
    written = [replace(entry, path=prefix + places.name(entry.path)) for entry in output_entries]
    origins = {places.home: layout.HOME, places.parent: layout.LOCAL} if written else {}
    links = [Entry(_PLACES + place, Kind.SYMLINK, target=origin.encode()) for place, origin in origins.items()]
    renamed = files.with_files({FileRole.WRITTEN: (*saved, *written, *links)})
    return replace(renamed, checkpoint=tree.parent_of(CHECKPOINTS))


def attempt_files(generation: Manifest, item: Item) -> list[Entry]:
    """The outputs that `item_generation` has renamed, at the paths where the item wrote them."""
    origins = {link.path.removeprefix(_PLACES): link.target for link in generation.below([_PLACES.rstrip(b"/")])}
    files = []
    for entry in moved(generation.entries, INTERRUPTED + b"/%d" % item.number, b""):
        place, separator, rest = entry.path.removeprefix(b"/").partition(b"/")
        top = origins.get(place, layout.CODE.encode() + b"/" + place)
        files.append(replace(entry, path=top + separator + rest))
    return files
