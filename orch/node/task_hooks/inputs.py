"""A task's inputs: the node's shared trees, mounted under a private layer, or copied where the node cannot mount."""

from __future__ import annotations

import os
import posixpath
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property, partial
from itertools import zip_longest
from pathlib import Path
from typing import Final, final

import msgspec
from msgspec.structs import replace

from orch.common.interfaces import DeviceReservation, Mount
from orch.common.platform import LINUX, users
from orch.common.run_data.transfer import read_files, read_ranks
from orch.core.lifecycle import events
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.data_trees import contest_warning, tree_entries
from orch.core.run_data.manifest import MAX_MANIFEST_BYTES, Entry, Kind, Manifest
from orch.core.run_data.tree import ancestors, check_depth, shown
from orch.model.errors import DataLost, OrchError, UserError
from orch.model.run_data.data_refs import Input, OutputRef, Source, cache_key, inputs_of
from orch.model.run_data.stored import DataRecord
from orch.node.fs import mounts
from orch.node.fs.clones import clone
from orch.node.fs.confined import Confined
from orch.node.run_data.host.donors import Donations, write_listing
from orch.node.run_data.host.input_trees import LEASE, PREFIX, READER, TreeID
from orch.node.run_data.host.scanner import MAX_PATH_BYTES, Cursor
from orch.node.run_data.host.writer import Ownership, Writer
from orch.node.run_data.tasks import input_views
from orch.node.run_data.tasks.declared import state_file
from orch.node.run_data.tasks.input_room import InputRoom
from orch.node.run_data.tasks.restore import ownership_of
from orch.node.run_data.tasks.transfers import Notices, Transfer
from orch.node.state.context import SetupFailed, TaskContext
from orch.node.task_hooks.base import TaskHook

WAITING: Final = "The task waits for its inputs"
COPY: Final = "input-copy"
"""The kind of the state file that is the draft of a private copy."""
PINS: Final = "input-pins"
VIEWS: Final = "input-views"


@final
class InputsHook(TaskHook):
    """Runs after the upload is written, because an input replaces whatever is at its path."""

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._trees = context.shared.inputs
        self._mounted: list[tuple[Input, TreeID]] = []

    @cached_property
    def _notices(self) -> Notices:
        return Notices(self.context)

    @property
    def may_block(self) -> bool:
        """Whether the task has inputs."""
        return self.context.task.orch is not None and bool(self.context.task.orch.inputs)

    def prestart(self) -> None:
        """A task that restarts keeps its mounts without asking the servers, but gets new copies."""
        if not self.may_block or (self._mounted and self.context.has_own_root):
            return
        try:
            if self._mounted:
                self._bind(self._mounted)
            else:
                self._provide(inputs_of(self.context.task))
        except (OrchError, OSError) as error:
            self._check()
            event = events.setup_failure(f"cannot get the task's inputs: {error}")
            raise SetupFailed(event, recoverable=not isinstance(error, DataLost | UserError)) from None
        self._notices.resolve("The task has its inputs")

    def _check(self) -> None:
        if self.context.cancellation.is_set():
            raise SetupFailed(None)

    def _transfer(self, namespace: str = "") -> Transfer:
        return Transfer(self.context, self._notices, WAITING, lambda _: False, self._check, namespace=namespace)

    def _provide(self, inputs: Sequence[Input]) -> None:
        alloc = self.context.alloc.alloc
        request = protocol.FindInputs(
            job=(alloc.namespace, alloc.job_id), sources=tuple(str(given.source) for given in inputs)
        )
        with self._transfer() as transfer:
            found = transfer.remote.call(protocol.FIND_INPUTS, request)
            described = transfer.remote.describe()
        reader = f"{described.namespace_index}-{alloc.namespace}"
        trees = [
            _tree_id(alloc.namespace, given.source, files.records) for given, files in zip(inputs, found, strict=True)
        ]
        with ExitStack() as held:
            for tree in trees:
                held.enter_context(self._trees.holding(tree))
            for given, files, tree in zip(inputs, found, trees, strict=True):
                with self._transfer(files.records[0].namespace) as transfer:
                    fill = partial(self._fetch, transfer, given, files.records, tree)
                    self._trees.obtain(tree, fill, partial(self._wait, transfer))
            self._attach(list(zip(inputs, trees, strict=True)), reader)

    def _attach(self, inputs: list[tuple[Input, TreeID]], reader: str) -> None:
        lease = state_file(self.context, LEASE)
        lease.write_text("\n".join((READER + reader, *(str(tree) for _, tree in inputs))))
        if self.context.has_own_root:
            self.context.grants["inputs"] = DeviceReservation(mounts=tuple(self._for_driver(inputs)))
        elif reason := self._try_bind(inputs):
            lease.unlink()
            text = f"The task gets a private copy of its inputs, because the node cannot mount them read-only: {reason}"
            self.context.note(events.hook_message(text))
            with self._transfer() as transfer:
                for given, tree in inputs:
                    self._copy(transfer, self._trees.path(tree), self._clear(given))
            return
        self._mounted = inputs

    def _views(self, inputs: Sequence[tuple[Input, TreeID]]) -> list[Path]:
        """A new writable view of each input; none if the node cannot mount overlays."""
        directory = state_file(self.context, VIEWS)
        input_views.remove_views(directory)
        try:
            if LINUX and users.is_root():
                trees = (self._trees.path(tree) for _, tree in inputs)
                return [input_views.mount_view(tree, directory / str(number)) for number, tree in enumerate(trees)]
        except OSError as error:
            input_views.remove_views(directory)
            self.context.note(events.hook_message(f"The node cannot put a writable layer over the inputs: {error}"))
        return []

    def _for_driver(self, inputs: Sequence[tuple[Input, TreeID]]) -> Iterator[Mount]:
        for (given, tree), view in zip_longest(inputs, self._views(inputs)):
            path = self._clear(given)
            self.context.files.directory(path, create=True).close()
            yield Mount(host_path=str(view or self._trees.path(tree)), task_path=f"/{path}", read_only=view is None)

    def _try_bind(self, inputs: Sequence[tuple[Input, TreeID]]) -> str:
        """Returns why nothing is mounted, or else an empty string."""
        if not (LINUX and users.is_root()):
            return "that needs root on Linux"
        try:
            self._bind(inputs)
        except OSError as error:  # as for root in a container
            _unbind(self.context.directory)
            return os.strerror(error.errno) if error.errno else str(error)
        return ""

    def _bind(self, inputs: Sequence[tuple[Input, TreeID]]) -> None:
        """Mount on the host. An earlier run of the task may have moved its mounts, by renaming their parents."""
        _unbind(self.context.directory)
        for (given, tree), view in zip_longest(inputs, self._views(inputs)):
            with self.context.files.directory(self._clear(given), create=True) as target:
                if view is None:
                    mounts.bind_read_only(self._trees.path(tree), target, state_file(self.context, PINS))
                else:
                    mounts.bind(view, target)

    def _wait(self, transfer: Transfer) -> None:
        """The task is not stuck, although no bytes arrive, as while another task fetches the same tree."""
        transfer.advance(0)
        self.context.transfer_steps += 1

    def _fetch(
        self, transfer: Transfer, given: Input, records: Sequence[DataRecord], tree: TreeID, draft: Path
    ) -> None:
        """The chunks go past the cache of uploads, which would be a second copy."""
        if sum(record.content.size for record in records) > MAX_MANIFEST_BYTES:
            raise UserError(f"{given.source} has too many files: put them into archives")
        output = given.source.output if isinstance(given.source, OutputRef) else ""
        files, directories = self._list(transfer, given, records, output)
        ownership = Ownership(users.current())
        with Cursor(draft) as cursor:
            writer = Writer(Confined(draft, follow=False), cursor, transfer.advance)
            writer.make_directories(directories, users.current())
            donations = Donations(cursor, files, partial(self._wait, transfer))
            donations.link(self._trees.donors(tree))
            total, written = _sizes(cursor, donations.missing())
            advance = self._with_room(transfer, draft, total, written)
            transfer.begin(f"Fetching the input {given.source}", total)
            donations.copy(advance)
            missing = donations.missing()
            del donations  # its table of all paths would add to the peak of memory
            write_listing(self._trees.listing(tree), files)
            writer = Writer(Confined(draft, follow=False), cursor, advance)
            with transfer.sharing(records, files, draft, self._trees.path(tree), selection=output) as source:
                writer.write(source, missing, ownership, lambda _: False)
            for path in sorted(directories, reverse=True):
                writer.finish_directory(Entry(path, Kind.DIRECTORY, 0o755, records[0].time), ownership)

    def _list(
        self, transfer: Transfer, given: Input, records: Sequence[DataRecord], output: str
    ) -> tuple[list[Entry], set[bytes]]:
        """The files and links of an input, and its directories."""
        if output:
            ranks = read_ranks(transfer.remote, tuple(records))
        else:
            ranks = read_files(transfer.remote, [record.content for record in records])
            if warning := contest_warning(str(given.source), ranks):
                self._notices.tell(warning)
        entries = tree_entries(ranks, output)
        if long := next((entry.path for entry in entries if len(entry.path) > MAX_PATH_BYTES), None):
            raise UserError(f"the path {shown(long)} of {given.source} is longer than {MAX_PATH_BYTES} bytes")
        check_depth(Manifest.plain(entries))
        directories = ancestors(entry.path for entry in entries)
        directories.update(entry.path for entry in entries if entry.kind is Kind.DIRECTORY)
        return [_for_all_users(entry) for entry in entries if entry.path not in directories], directories

    def _with_room(self, transfer: Transfer, directory: Path, total: int, written: int = 0) -> Callable[[int], None]:
        """Returns the function that counts the bytes that are done. Both raise OSError if the rest does not fit."""
        room = InputRoom(self.context.shared, directory, total, written)

        def advance(size: int) -> None:
            transfer.advance(size)
            room.advance(size)

        return advance

    def _clear(self, given: Input) -> str:
        """Make the directories above the input, which stay the task's own. Returns the input's path."""
        path, files = posixpath.normpath(given.path), self.context.files
        files.directory(posixpath.dirname(path), create=True, owner=ownership_of(self.context).owner).close()
        files.remove(path)
        return path

    def _copy(self, transfer: Transfer, tree: Path, path: str) -> None:
        """The copy shares no inode with the tree, so whatever the task does to the copy, other readers are safe."""

        def copy_file(source: str, target: str) -> None:
            status = Path(source).stat()
            with Path(source).open("rb", buffering=0) as original, Path(target).open("xb") as copy:
                clone(original, copy, status.st_size, advance)
            os.utime(target, ns=(status.st_mtime_ns, status.st_mtime_ns))
            Path(target).chmod(status.st_mode & 0o555)

        draft = state_file(self.context, COPY)
        Confined(draft.parent).remove(draft.name)
        size = sum(os.lstat(Path(top, name)).st_size for top, _, names in os.walk(tree) for name in names)
        advance = self._with_room(transfer, draft.parent, size)
        transfer.begin(f"Copying the input to {path}", size)
        shutil.copytree(tree, draft, symlinks=True, copy_function=copy_file)
        self.context.files.move_in(draft, path)

    def close(self) -> None:
        """End the lease and the mounts, or delete the private copies, also those of an earlier agent."""
        if not self.may_block:
            return
        for _, tree in self._mounted:
            self._trees.touch(tree)
        self._mounted = []
        with suppress(OSError):
            input_views.remove_views(state_file(self.context, VIEWS))
        with suppress(OSError):
            state_file(self.context, LEASE).unlink()
        if not self.context.has_own_root:
            with suppress(OSError):
                _unbind(self.context.alloc.directories.root)
                draft = state_file(self.context, COPY)
                Confined(draft.parent).remove(draft.name)
                for given in inputs_of(self.context.task):
                    self.context.files.remove(posixpath.normpath(given.path))


def _unbind(directory: Path) -> None:
    mounts.unbind(directory, of=f"/{PREFIX}")
    mounts.unbind(directory, of=input_views.SOURCE)


def _tree_id(namespace: str, source: Source, records: Sequence[DataRecord]) -> TreeID:
    unpinned = source._replace(commit_index=0) if isinstance(source, OutputRef) else source._replace(number=0)
    return TreeID(
        records[0].space, cache_key(namespace, source), _content_hash(records), cache_key(namespace, unpinned)
    )


def _sizes(cursor: Cursor, files: Sequence[Entry]) -> tuple[int, int]:
    """The bytes of the files, and what an earlier fetch has written of those. Replacing a link frees nothing."""
    statuses = filter(None, (cursor.status(entry.path) for entry in files))
    return sum(entry.size for entry in files), sum(status.size for status in statuses if status.links == 1)


def _content_hash(records: Sequence[DataRecord]) -> str:
    """A number can mean other files after a restore into another cluster."""
    return digest_of(msgspec.msgpack.encode([record.content for record in records])).hex()[:24]


def _for_all_users(entry: Entry) -> Entry:
    """Tasks of any user read the tree, and only the agent owns its files."""
    mode = 0o755 if entry.mode & 0o111 else 0o644
    return entry if entry.mode == mode else replace(entry, mode=mode)
