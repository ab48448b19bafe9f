"""Turns the directories that a task publishes into *candidates* for a version of named data.

The servers make the candidates a version when the whole job succeeds (`core/state/apply/named_data.py`). The state
cannot read manifests, so the node also works out the version's size.

- After a successful exit, `commit_candidates` commits a record for each published name.
- Ranks that have written different contents to one path fail the gang. `check_gang` checks the other outputs
  and the checkpoint, and `check_group` the allocations of a group without a gang.
- A published link into an input would lead nowhere for a reader, so `LinkedInputs` puts the input's files in its place.

Example: a gang of two publishes `out/` as `model`. Rank 0 ends first, and commits its own files unchecked. Rank 1 then
finds the last files of both ranks. Rank 1 checks the merged tree, and commits its own files and the size of that tree.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.common.run_data.packing import Packer, Read, unpack
from orch.common.run_data.transfer import Sender, read_ranks
from orch.core.run_data import input_links, protocol
from orch.core.run_data.current_files import first_part
from orch.core.run_data.data_trees import (
    check_allocations,
    check_checkpoints,
    check_ranks,
    check_undeclared,
    published_tree,
    tree_entries,
)
from orch.core.run_data.manifest import Entry, Kind, Manifest, merge
from orch.core.run_data.tree import shown
from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import OutputRef, inputs_of
from orch.model.run_data.named_data import candidate_name, size_writer
from orch.model.run_data.stored import DataRecord, Part
from orch.node.run_data.tasks.declared import (
    group_ranks,
    group_slots,
    input_paths,
    keeps_all,
    part_of,
    paths_of,
    published_paths,
)
from orch.node.run_data.tasks.transfers import Transfer
from orch.node.state.context import TaskContext

_OWN_STORE: Final = ""
"""The namespace that `connect` takes for the task's own store."""


def check_gang(context: TaskContext, connect: Callable[[str], Transfer]) -> None:
    """Check the outputs of all ranks, once the last rank has stored its exit. Raises: OrchError, OSError."""
    ranks = part_of(context).ranks
    if ranks == 1:
        return
    with connect(_OWN_STORE) as transfer:
        parts = _exits(context, transfer, range(ranks))
    options = context.alloc.job.orch
    has_own_checkpoints = options is not None and options.restore_own_files
    outputs = [path for part in parts for path in part.outputs]
    check_ranks(parts, outputs, [part.checkpoint for part in parts if has_own_checkpoints])
    if not has_own_checkpoints:
        check_checkpoints(parts)
    if keeps_all(context):
        check_undeclared(parts)


def check_group(context: TaskContext, connect: Callable[[str], Transfer]) -> None:
    """Check the outputs of a group without a gang, once its last task has succeeded. Raises: OrchError, OSError."""
    slots = group_slots(context)
    if len(slots) < 2:
        return
    with connect(_OWN_STORE) as transfer:
        newest = {}
        for generation in reversed(transfer.remote.describe().generations):
            newest[first_part(generation).slot] = generation
        exits = [newest[slot] for slot in slots if slot in newest and _is_success(context, first_part(newest[slot]))]
        if len(exits) == len(slots):
            manifests = read_ranks(transfer.remote, tuple(generation[0] for generation in exits))
            check_allocations(manifests, paths_of(context.task).outputs)


def _is_success(context: TaskContext, part: Part) -> bool:
    """Whether a task of this job version has stored the part after a successful exit."""
    return part.origin == "exit" and not part.is_stopped and part.job_version == context.alloc.job.version


def commit_candidates(context: TaskContext, connect: Callable[[str], Transfer], own: Manifest) -> None:
    """Commit a candidate for each name that the task publishes, all or none. Raises: OrchError, OSError.

    `own` is the manifest that this rank has stored at its exit. The store has its chunks, so only manifests are sent.
    `connect` opens the store of a namespace, or with an empty string that of the task.
    """
    alloc_id = context.alloc.alloc.id
    published = published_paths(context.task)
    records = []
    with connect(_OWN_STORE) as transfer, Sender(transfer.remote) as sender:
        ranks = group_ranks(context)  # other groups do not publish the name, and may still be running
        final_parts = [own] if len(ranks) == 1 else _exits(context, transfer, ranks)
        if len(final_parts) > 1:
            check_ranks(final_parts, list(published.values()))
        inputs = LinkedInputs(context, connect)

        def candidate(name: str, writer: str, files: Manifest, size: int) -> DataRecord:
            record = sender.finish(files, "input", candidate_name(name, writer, time.time_ns()))
            return replace(record, file_bytes=size)

        for name, root in published.items():
            own_tree = inputs.subtree(own, root, sender)
            rank_trees = [own_tree if part is own else inputs.subtree(part, root) for part in final_parts]
            if rank_trees and not merge(rank_trees).file_bytes:  # only a rank that sees all parts can judge
                raise BadRequest(f'the task wrote no data to {shown(root)}, which it must publish as "{name}"')
            records.append(candidate(name, alloc_id, own_tree, _merged_size([own_tree])))
            if len(rank_trees) > 1:
                # Ranks may have the same paths, so their sizes do not add up. A record without files states the total.
                records.append(candidate(name, size_writer(alloc_id), Manifest(), _merged_size(rank_trees)))
        transfer.remote.commit(*records, alloc_id=alloc_id)


def _merged_size(trees: Sequence[Manifest]) -> int:
    return sum(entry.size for entry in tree_entries(trees))


class _Input(NamedTuple):
    """The files of one input by their paths, and the namespace that stores those files."""

    namespace: str
    entries: Mapping[bytes, Entry]


@final
class LinkedInputs:
    """Replaces a published link into an input with the input's files. Only the linked inputs are looked up."""

    def __init__(self, context: TaskContext, connect: Callable[[str], Transfer]) -> None:
        self._namespace = context.alloc.alloc.namespace
        self._job_id = context.alloc.alloc.job_id
        self._connect = connect
        sources = (given.source for given in inputs_of(context.task))
        self._sources = dict(zip(input_paths(context.task), sources, strict=True))
        """What each input names, by the path at which the task sees the input."""
        self._input_at = cache(self._look_up)

    def subtree(self, part: Manifest, root: bytes, sender: Sender | None = None) -> Manifest:
        """The part's files below `root`, with the linked files in place of their links."""
        linked_files = self.linked_files(part, root, sender)
        return published_tree(input_links.with_files(part, linked_files), root)

    def linked_files(self, part: Manifest, root: bytes, sender: Sender | None = None) -> list[Entry]:
        """The files of inputs that links below `root` lead to.

        With a `sender`, the files of another namespace are stored again, because a record can name only the chunks of
        its own namespace. Without a `sender`, the entries serve only to check and measure a tree.
        """
        files: list[Entry] = []
        linked = input_links.linked_files(part, root, list(self._sources), lambda path: self._input_at(path).entries)
        for path, entries in linked.items():
            namespace = self._input_at(path).namespace
            if sender is None or namespace == self._namespace:
                files += entries
            else:
                files += self._copy(namespace, entries, sender)
        return files

    def _look_up(self, path: bytes) -> _Input:
        """Ask the servers for the input at this path, and read its manifests."""
        source = self._sources[path]
        with self._connect(_OWN_STORE) as transfer:
            request = protocol.FindInputs(job=(self._namespace, self._job_id), sources=(str(source),))
            (found,) = transfer.remote.call(protocol.FIND_INPUTS, request)
        namespace = found.records[0].namespace
        with self._connect(namespace) as transfer:
            ranks = read_ranks(transfer.remote, found.records)
        output = source.output if isinstance(source, OutputRef) else ""
        return _Input(namespace, {entry.path: entry for entry in tree_entries(ranks, output)})

    def _copy(self, namespace: str, entries: Sequence[Entry], sender: Sender) -> Iterable[Entry]:
        """Store another namespace's files in the task's own namespace. Returns their new entries."""
        packer = Packer(sender)
        with self._connect(namespace) as transfer:
            for entry, blocks in unpack(transfer.remote, entries):
                packer.add_file(entry, _reader_of(blocks))
        without_content = [entry for entry in entries if entry.kind is not Kind.FILE]
        return [*packer.entries(), *without_content]


def _reader_of(blocks: Iterable[memoryview]) -> Read:
    """A `read` function that returns the next block. `unpack` cuts a file into the blocks that a packer asks for."""
    remaining = iter(blocks)
    return lambda _size: bytes(next(remaining, b""))


def _exits(context: TaskContext, transfer: Transfer, ranks: range) -> list[Manifest]:
    """The manifests that these ranks have stored at their exits; empty while one of those is missing.

    Each rank has stored its own manifest before it asks, so at least the last rank gets the manifests.
    """
    part = part_of(context)

    def is_exit(record: DataRecord) -> bool:
        other = record.part
        if other is None or (other.slot, other.attempt) != (part.slot, part.attempt):
            return False
        return other.is_final and other.rank in ranks

    for generation in transfer.remote.describe(with_incomplete=True).generations:
        exits = tuple(filter(is_exit, generation))
        if len(exits) == len(ranks):
            return read_ranks(transfer.remote, exits)
    return []
