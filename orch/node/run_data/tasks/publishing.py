"""Commits what a successful task publishes, as *candidate* records.

The servers make the candidates a version when the whole job succeeds (`core/state/apply/named_data.py`). The state
cannot read manifests, so the node also works out the version's size and warnings.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial
from typing import final

from msgspec.structs import replace

from orch.common.run_data.packing import Packer, unpack
from orch.common.run_data.transfer import Sender, read_ranks
from orch.core.lifecycle import events
from orch.core.run_data import input_links, leftovers, protocol
from orch.core.run_data.data_trees import contest_warning, subtree, tree_entries
from orch.core.run_data.manifest import Entry, Kind, Manifest, merge
from orch.core.run_data.tree import parent_of, shown
from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import OutputRef, inputs_of
from orch.model.run_data.named_data import candidate_name, size_writer
from orch.model.run_data.stored import DataRecord
from orch.node.run_data.host.scanner import walk
from orch.node.run_data.tasks.baseline import load_baseline, load_start, save_start
from orch.node.run_data.tasks.declared import fresh_paths, input_paths, part_of, paths_of, published_paths
from orch.node.run_data.tasks.transfers import Notices, Transfer
from orch.node.state.context import TaskContext


def prepare_start(context: TaskContext) -> None:
    """Before each start: remove the `fresh` paths, and note what earlier attempts have left. Raises: OSError."""
    paths = paths_of(context.task)
    roots = [path for path in (paths.checkpoint, *published_paths(context.task).values()) if path]
    listing = dict(walk(context.directory, roots))
    start, removed = leftovers.plan_start(listing, load_baseline(context), paths, fresh_paths(context.task))
    removed_paths = set(removed)
    for path in removed:
        if parent_of(path) not in removed_paths:  # a directory takes its contents along
            context.files.remove(os.fsdecode(path))
    if removed:
        text = "Removed the files in the fresh published paths, because the task has no checkpoint to continue from"
        context.note(events.hook_message(text))
    save_start(context, start)


def commit_candidates(
    context: TaskContext, notices: Notices, connect: Callable[[str], Transfer], own: Manifest
) -> None:
    """Commit a candidate for each name that the task publishes, all or none. Raises: OrchError, OSError.

    Only manifests are sent, because the task's `own` final part has the chunks.
    `connect` opens the store of a namespace, or with an empty string that of the task.
    """
    alloc_id = context.alloc.alloc.id
    published = published_paths(context.task)
    start = load_start(context)
    if start is not None and part_of(context).ranks == 1:  # a gang never restarts on its nodes
        listing = dict(walk(context.directory, published.values()))
        own = leftovers.with_leftovers(own, start, listing)
    # A task that an earlier release has started has no record of its start, and gets no warning about leftovers.
    has_checkpoint = start is None or start.has_checkpoint
    records = []
    with connect("") as transfer, Sender(transfer.remote) as sender:
        parts = _final_parts(context, transfer, own)
        inputs = LinkedInputs(context, connect)

        def add(name: str, writer: str, files: Manifest, counted: Sequence[Manifest], warning: str) -> None:
            record = sender.finish(files, "input", candidate_name(name, writer, time.time_ns()))
            size = sum(entry.size for entry in tree_entries(counted))
            records.append(replace(record, file_bytes=size, warning=warning))

        for name, root in published.items():
            files = inputs.subtree(own, root, sender)
            ranks = [files if part is own else inputs.subtree(part, root) for part in parts]
            warning = ""
            if ranks:  # only a rank that sees all parts can judge the whole tree
                warning = _check_tree(name, root, ranks, notices, has_checkpoint=has_checkpoint)
            add(name, alloc_id, files, [files], warning)
            if len(ranks) > 1:  # a record without files states the size of the gang's merged tree
                add(name, size_writer(alloc_id), Manifest(), ranks, warning)
        transfer.remote.commit(*records, alloc_id=alloc_id)


@final
class LinkedInputs:
    """Replaces a published link into an input with the input's files. Only the linked inputs are looked up."""

    def __init__(self, context: TaskContext, connect: Callable[[str], Transfer]) -> None:
        self._job = context.alloc.alloc.namespace, context.alloc.alloc.job_id
        self._connect = connect
        sources = (given.source for given in inputs_of(context.task))
        self._sources = dict(zip(input_paths(context.task), sources, strict=True))
        self._read = cache(self._look_up)

    def subtree(self, part: Manifest, root: bytes, sender: Sender | None = None) -> Manifest:
        """The part's files below `root`, with the linked files in place of their links."""
        return subtree(input_links.with_files(part, self.linked_files(part, root, sender)), root)

    def linked_files(self, part: Manifest, root: bytes, sender: Sender | None = None) -> list[Entry]:
        """The files of inputs that links below `root` lead to.

        With a `sender`, the files of another namespace are stored again, since no record names foreign chunks.
        """
        own_namespace = self._job[0]
        files: list[Entry] = []
        linked = input_links.linked_files(part, root, list(self._sources), lambda path: self._read(path)[1])
        for path, entries in linked.items():
            namespace, _ = self._read(path)
            if sender is None or namespace == own_namespace:
                files += entries
            else:
                files += self._copy(namespace, entries, sender)
        return files

    def _look_up(self, path: bytes) -> tuple[str, Mapping[bytes, Entry]]:
        """The namespace that stores the input at this path, and the input's files."""
        source = self._sources[path]
        with self._connect("") as transfer:
            request = protocol.FindInputs(job=self._job, sources=(str(source),))
            (found,) = transfer.remote.call(protocol.FIND_INPUTS, request)
        namespace = found.records[0].namespace
        with self._connect(namespace) as transfer:
            ranks = read_ranks(transfer.remote, found.records)
        entries = tree_entries(ranks, source.output if isinstance(source, OutputRef) else "")
        return namespace, {entry.path: entry for entry in entries}

    def _copy(self, namespace: str, entries: Sequence[Entry], sender: Sender) -> Iterable[Entry]:
        """Store another namespace's files in the task's own namespace. Returns their new entries."""
        packer = Packer(sender)
        with self._connect(namespace) as transfer:
            for entry, blocks in unpack(transfer.remote, entries):
                packer.add_file(entry, partial(lambda rest, _: bytes(next(rest, b"")), iter(blocks)))
        return *packer.entries(), *(entry for entry in entries if entry.kind is not Kind.FILE)


def _final_parts(context: TaskContext, transfer: Transfer, own: Manifest) -> list[Manifest]:
    """The last manifests of all ranks; empty while a rank has not stored its last files.

    Each rank has stored its own before it asks, so at least the last rank gets the manifests.
    """
    part = part_of(context)
    if part.ranks == 1:
        return [own]
    if part.ranks != context.alloc.group.count:  # the gang's other groups do not publish the name
        return []

    def is_final(record: DataRecord) -> bool:
        other = record.part
        return other is not None and other.is_final and (other.slot, other.attempt) == (part.slot, part.attempt)

    for generation in transfer.remote.describe().generations:
        if all(map(is_final, generation)):
            return read_ranks(transfer.remote, generation)
    return []


def _check_tree(name: str, root: bytes, ranks: Sequence[Manifest], notices: Notices, *, has_checkpoint: bool) -> str:
    """Tell the user what is doubtful about a version's files, and return the warning that the version keeps.

    Raises: BadRequest if the files have no data.
    """
    tree = merge(ranks)
    if not tree.file_bytes:
        raise BadRequest(f'the task wrote no data to {shown(root)}, which it must publish as "{name}"')
    about_inherited_files = leftovers.warning_of(name, root, tree, has_checkpoint=has_checkpoint)
    if about_inherited_files:
        notices.tell(f"Warning: {about_inherited_files}")
    about_contested_paths = contest_warning(name, ranks)
    if about_contested_paths:
        notices.tell(about_contested_paths)
    return about_inherited_files
