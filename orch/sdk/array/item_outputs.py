"""The files of an array's items or of a map's calls, as trees."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import read_content, read_generation
from orch.core.run_data import manifest as manifests
from orch.core.run_data.item_manifests import (
    changes_by_item,
    interrupted_files,
    outputs_by_item,
    unwritten,
    with_item_names,
)
from orch.core.run_data.manifest import LEFT_ON_NODE, Entry, Manifest, Role
from orch.core.run_data.stored_trees import Tree, tree_of
from orch.core.run_data.tree import is_within
from orch.formats.run_data.listed_blocks import ListedBlocks
from orch.model.errors import NotFound
from orch.model.responses.job_blocks import ArrayRun
from orch.model.run_data.stored import Generation, JobKey
from orch.model.runs.item_records import decode_head, files_of
from orch.sdk.client.sync_client import Client
from orch.sdk.function.results import OutcomeReader
from orch.sdk.launch.downloads.checkout import decoded
from orch.sdk.launch.transfers import listed, shown

_CODE: Final = b"local/code/"


class _Output(NamedTuple):
    """One file of an item.

    The entry's path is from the working directory. `is_listed`: the item has a listing, and no manifest.
    """

    item: int
    entry: Entry
    is_listed: bool = False


@final
class ItemOutputs:
    """What the items wrote, under names that fit into one directory. A map is an array without declared outputs.

    `published` are the paths that the array publishes. Raises: OrchError.
    """

    def __init__(
        self,
        client: Client,
        job: JobKey,
        remote: Remote,
        generations: Sequence[Generation],
        array: ArrayRun,
        item_directories: bool,
        published: Sequence[str] = (),
    ) -> None:
        self._reader = OutcomeReader(client, *job, math.inf)
        self._remote = remote
        self.declared = array.get("Outputs") or []
        self.blocks = ListedBlocks(self._reader.contents)
        self.not_stored: list[str] = []
        """The other files for which the store had no room."""
        self._indexes: set[int] = set()
        outputs, changes = self._finished()
        attempts = self._read_attempts(generations) if len(self._indexes) < array["Items"] else []
        interrupted = self._interrupted(attempts, Role.OUTPUTS)
        changes += self._interrupted(attempts, Role.CHANGES)
        self._interrupted_items = sorted({output.item for output in interrupted})
        outputs += interrupted
        self._unwritten = unwritten(self.declared, (output.entry.path for output in outputs))
        self._has_directories = item_directories or bool(array.get("ItemDirectories"))
        entries = self._renamed(outputs)
        self.tree = _checked_tree(entries)
        roots = [os.fsencode(path) for path in published]
        changes = [change for change in changes if not is_within(change.entry.path, roots)]
        changed_entries = self._renamed(changes)
        self.changes = _checked_tree(changed_entries)
        """The files outside the declared outputs."""
        pairs = list(zip((*outputs, *changes), (*entries, *changed_entries), strict=True))
        self.written_as = {
            decoded(new.path): decoded(old.entry.path) for old, new in pairs if new.path != old.entry.path
        }
        """By its name in the tree, the name under which an item wrote each renamed file."""
        self.in_listings = {decoded(new.path) for old, new in pairs if old.is_listed}
        """The names of the files whose content `blocks` has."""

    def notes(self, taken: Tree) -> Iterator[str]:
        """What the user must know about a part of the tree."""
        if self._interrupted_items:
            indexes = listed(list(map(str, self._interrupted_items)))
            yield f"Warning: the files of interrupted items are not final: {indexes}"
        renamed = [name for name in self.written_as if name in taken.written]
        if renamed and not self._has_directories:
            yield (
                f"Several items wrote {listed(sorted({self.written_as[name] for name in renamed}))}, so each file has "
                f"its item's index in the name, as in {shown(renamed[0])}; -item-directories keeps the names"
            )
        if self._unwritten:
            yield f"Warning: no item has written the output {listed(self._unwritten)}"

    def _finished(self) -> tuple[list[_Output], list[_Output]]:
        """The outputs and the other files of the items that have an outcome, by index."""
        outputs: list[_Output] = []
        by_blob: dict[str, list[int]] = {}
        for outcome in self._reader.outcomes():
            try:
                index, blob = files_of(outcome)
            except ValueError:
                raise self._reader.contents.damaged() from None
            self._indexes.add(index)
            if blob:
                by_blob.setdefault(blob, []).append(index)
            elif outcome.item_index is not None:
                entries = self.blocks.entries(decode_head(outcome.head), self.declared)
                outputs += (_Output(index, entry, is_listed=True) for entry in entries)
        changes: list[_Output] = []
        for blob, indexes in by_blob.items():
            manifest = manifests.decode(b"".join(read_content(self._remote, self._reader.contents.locate(blob))))
            for split, files in ((outputs_by_item, outputs), (changes_by_item, changes)):
                by_item = split(manifest, self.declared)
                files += (_Output(index, entry) for index in indexes for entry in by_item.get(index, ()))
            for index_text, _, name in (decoded(entry.path).partition("/") for entry in manifest.of(*LEFT_ON_NODE)):
                self.not_stored.append(f"{name} (item {index_text})")
        return sorted(outputs, key=attrgetter("item")), sorted(changes, key=attrgetter("item"))

    def _read_attempts(self, generations: Sequence[Generation]) -> list[Manifest]:
        """Oldest first."""
        attempts = []
        for generation in reversed(generations):
            with suppress(NotFound):  # a running item has replaced the generation
                attempts.append(read_generation(self._remote, generation))
        return attempts

    def _interrupted(self, attempts: Sequence[Manifest], role: Role) -> list[_Output]:
        """What the items without an outcome had written when their last attempts ended."""
        newest = interrupted_files(attempts, self.declared, role)
        indexes = sorted(newest.keys() - self._indexes)
        return [_Output(index, entry) for index in indexes for entry in newest[index]]

    def _renamed(self, outputs: Sequence[_Output]) -> list[Entry]:
        if self._has_directories:
            return [replace(entry, path=b"item-%d/%s" % (item, entry.path)) for item, entry, _ in outputs]
        return with_item_names([(item, entry) for item, entry, _ in outputs])[0]


def _checked_tree(entries: Sequence[Entry]) -> Tree:
    """Raises: BadRequest for a path that leads elsewhere, which a listing may have."""
    by_path = {entry.path: entry for entry in entries}
    placed = tuple(replace(by_path[path], path=_CODE + path) for path in sorted(by_path))
    return tree_of([manifests.decode(manifests.encode(Manifest.plain(placed)))], Role.ITEM, decoded)
