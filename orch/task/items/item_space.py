"""Lets each item of a worker start as if the item were alone, with the uploaded files and its own checkpoint.

An item here is also a call of a map without `reuse`. A new container for each item would take far longer than a short
item. So the items share the worker's directories, and the worker undoes what each item has changed:

| After | Undone |
|---|---|
| a failed attempt that is retried | processes and shared memory; without a save also its files, which the node stores |
| an item | processes, shared memory, packages, and all files of `local` and `tmp` |
| an item, with `reuse` | processes, System V shared memory, the outputs and the checkpoint |

Example: item 3 writes `out/a`, `ckpt/step` and `notes`, and fails. Its retry finds `ckpt/step` and `notes`, and fails
too. The node stores all three for `orch job retry`, and `out/a` and `notes` go with the outcome. Item 4 finds none.
With `reuse`, `notes` stays for the later items, and the node stores that file when the worker exits.

The file `running` names the running item. If the worker is killed, that *mark* tells the node whose checkpoint to
store, and tells the restarted worker which item to blame. `node/task_hooks/items.py` is the node's side.
"""

from __future__ import annotations

import functools
import json
import os
import stat
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

assert sys.platform != "win32"

from ..layout import HOME, OWN, OWN_NAMES  # noqa: E402
from ..left_out import LeftOut  # noqa: E402
from ..node_api import Rejected, ask_node  # noqa: E402
from ..processes import kernel  # noqa: E402
from . import item_rules, leftovers  # noqa: E402
from .file_changes import Changes, is_within  # noqa: E402
from .file_reset import FileReset  # noqa: E402
from .spool import Spool  # noqa: E402

MARK_FILE = "items/running"
DEFAULT_CHECKPOINT = "items/checkpoint"
"""Both are below `local`."""
SHARED_MEMORY = "/dev/shm"
FETCHED_FILES = 2000
"""The paths in one request to the node. So many paths of the greatest length, 4 KiB, fit the node's limit of 8 MiB."""
IDLE, RUNNING, KILLED = b"-", b"R", b"K"
MARK = b"%s %10d %20d %10d\n"
"""The first line of the file `running`: a state, the item's position and index, and how often its worker was killed.

The second line has the item's paths, in JSON. The first line has a fixed width, so that one write replaces that line.
When the worker has exited, the node replaces the state `RUNNING`.
"""


def _open_mark(path: str, second_name: str) -> int:
    """Open the mark by a hard link. inotify then reports its writes in orch's directory, where nothing watches."""
    for name in (path, second_name):
        os.makedirs(os.path.dirname(name), exist_ok=True)
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o666))
    with suppress(FileNotFoundError):
        os.unlink(second_name)
    os.link(path, second_name)
    return os.open(second_name, os.O_RDWR)


class ItemSpace:
    """The directories, processes and shared memory that the items of one worker use in turns.

    For each item, call `begin`, then `prepare_retry` between its attempts, and then `finish`. `outputs` and
    `checkpoint` are paths from the working directory, `scratch` from the task's, and `unwatched` from `local`.
    """

    def __init__(
        self,
        local: str,
        *,
        outputs: Sequence[str] = (),
        checkpoint: str = "",
        reuse: bool = False,
        scratch: Sequence[str] = (),
        has_checkpoints: bool = True,
        unwatched: Sequence[str] = (),
    ) -> None:
        local = os.path.realpath(local)
        own = f"{local}/{OWN}"
        self.interrupted: list[int] = []
        """The position of the item during which this task was killed, if there is such an item."""
        self._kills = 0
        """How often the worker was killed during that item."""
        self._reuses = reuse
        self._left_out = LeftOut(scratch)
        self._local = local
        self._code = f"{local}/code"
        self._outputs = [f"{self._code}/{name}" for name in outputs]
        self._checkpoint = f"{self._code}/{checkpoint}" if checkpoint else f"{local}/{DEFAULT_CHECKPOINT}"
        self._is_checkpoint_named = bool(checkpoint)
        self._is_checkpoint_restored = False
        self._has_restored_save = False
        """Whether the restored generation had a checkpoint, and not only the files of an attempt."""
        self._of_earlier_items: set[str] = set()
        """With `reuse`: the paths that earlier items have left changed."""
        self._position = 0
        self._index = 0

        if has_checkpoints:
            os.environ["ORCH_CHECKPOINT_DIR"] = self._checkpoint
        with suppress(FileExistsError):
            os.makedirs(self._checkpoint)
        self._mark = _open_mark(f"{local}/{MARK_FILE}", f"{own}/running")
        self._take_over_mark()

        kernel.adopt_orphans()
        description = ask_node("describe")
        self._segments = leftovers.Segments(description.get("ipc_namespace", ""))
        self._packages = leftovers.ChangedPackages(local)
        spool = f"{own}/outputs"
        self.spool = Spool(spool, functools.partial(ask_node, "store_outputs", paths=[self.for_node(spool)]))
        owns_shared_memory = description.get("owns_shared_memory") and os.path.isdir(SHARED_MEMORY)
        self._memory = [SHARED_MEMORY] if owns_shared_memory else []
        stamps = description.get("uploaded", {})
        uploaded = {local + path.removeprefix("local"): stamp for path, stamp in stamps.items()}
        roots = [*self._own_directories(), *self._memory]
        cache = f"{local}/home/.cache"  # a model that one item has downloaded serves the next item too
        excluded = [cache, *(f"{local}/{name}" for name in (MARK_FILE, *OWN_NAMES, *unwatched))]
        self._files = FileReset(roots, excluded, f"{own}/baseline", uploaded, self._fetch_uploads)
        self._reset_changes()  # those of the item during which the worker was killed

    def for_node(self, path: str) -> str:
        """The path as the node names it, from the task's directory."""
        return "local" + path.removeprefix(self._local)

    def reason_not_to_start(self, position: int, retries: int) -> str:
        """Why the item must fail without another attempt; empty if the item may start."""
        if position not in self.interrupted or not item_rules.has_used_all_attempts(self._kills, retries):
            return ""
        return f"its worker was killed {self._kills} times, perhaps at the memory limit, which includes {SHARED_MEMORY}"

    def begin(self, position: int, index: int, *, has_checkpoint: bool) -> None:
        """Restore the item's checkpoint, and mark the item as running. Raises: Rejected if the restore fails."""
        self._position = position
        self._index = index
        self._is_checkpoint_restored = self._has_restored_save = False
        if has_checkpoint:
            try:
                self._ask_about_checkpoint("restore_checkpoint")
            except Rejected:
                self._reset_changes()  # the next item must not find a part of this checkpoint
                raise
            self._is_checkpoint_restored = True
            restored = self._files.changes()
            self._has_restored_save = restored is not None and self._touches_checkpoint(restored)
        kills = self._kills if position in self.interrupted else 0
        os.pwrite(self._mark, MARK % (RUNNING, position, index, kills), 0)

    def prepare_retry(self, *, was_killed: bool) -> None:
        """Prepare the next attempt of a failed item. Like a restarted run, that starts over unless it has a save."""
        changes = self._end_attempt()
        has_save = self._has_restored_save or (changes is not None and self._touches_checkpoint(changes))
        ending = item_rules.checkpoint_ending(has_failed=True, was_killed=was_killed)
        if changes and has_save:
            self._files.undo_part(changes, lambda path: is_within(path, self._memory))
        elif changes:
            self._start_over(changes, ending)
        if changes:
            self._enter_working_directory()
        if has_save:
            try:  # the node decides whether the attempt starts from an earlier save
                self._ask_about_checkpoint("retry_checkpoint", ending=ending)
            except Rejected as rejection:
                self._warn_of_checkpoint(rejection)

    def _start_over(self, changes: Changes, ending: str) -> None:
        """Have the node store the failed attempt's files, and undo them. What earlier items have left stays."""
        earlier = self._of_earlier_items
        # The attempt may have moved an earlier item's results into a file of its own.
        has_taken_files = not earlier.issubset(changes.paths)

        def is_attempts(path: str) -> bool:
            return is_within(path, [*self._outputs, *self._memory]) or not (has_taken_files or path in earlier)

        results = self._results(changes, with_others=True)
        if files := self._files_for_node({path: results[path] for path in filter(is_attempts, results)}):
            try:
                self._ask_about_checkpoint("store_attempt", ending=ending, files=files)
            except Rejected as rejection:
                warning = f"the files of a failed attempt of item {self._index} are not stored: {rejection}"
                print(f"warning: {warning}", file=sys.stderr)
        if self._reuses:
            self._files.undo_part(changes, is_attempts)
        else:
            self._files.undo(changes)

    def finish(
        self, take_outputs: Callable[[dict[str, os.stat_result]], None], *, has_failed: bool, was_killed: bool
    ) -> None:
        """Store the item's checkpoint, hand over its outputs, and undo its changes.

        `take_outputs` gets the item's files by their paths from the working directory, and may move them away.
        """
        changes = self._end_attempt()
        if changes:
            self._store_checkpoint(changes, has_failed=has_failed, was_killed=was_killed)
        os.pwrite(self._mark, IDLE, 0)  # before the reset, whose files the node must not take for a save
        if not self._reuses:
            self._packages.undo()
        if changes is None:
            take_outputs({})
            return
        outputs = {}
        for path, status in self._results(changes, with_others=not self._reuses).items():
            is_in_code = is_within(path, [self._code])
            name = path.removeprefix(f"{self._code}/") if is_in_code else ".." + path.removeprefix(self._local)
            outputs[name] = status
        if outputs:
            self._enter_working_directory()
        take_outputs(outputs)
        self._reset(changes)

    def _results(self, changes: Changes, *, with_others: bool) -> dict[str, os.stat_result]:
        """What is written in the declared outputs, and `with_others` the files elsewhere."""
        return {
            path: status
            for path, status in changes.written.items()
            if is_within(path, self._outputs) or (with_others and self._is_other_result(path, status))
        }

    def _files_for_node(self, results: dict[str, os.stat_result]) -> list[str]:
        return [self.for_node(path) for path, status in results.items() if not stat.S_ISDIR(status.st_mode)]

    def _is_other_result(self, path: str, status: os.stat_result) -> bool:
        """Whether a written file outside the declared outputs is one to keep."""
        if stat.S_ISDIR(status.st_mode) or is_within(path, [self._checkpoint]):
            return False
        if not is_within(path, [self._local]):
            return False
        name = self.for_node(path)
        before = self._files.stamp_before(path)
        if before is None:
            return not self._left_out.has(name)
        # `chmod` and a new hard link change a file's status, but not its content.
        is_same = (before.inode, before.size, before.mtime_ns) == (status.st_ino, status.st_size, status.st_mtime_ns)
        return not is_same and not self._left_out.has(name, is_uploaded=not is_within(name, [HOME]))

    def _own_directories(self) -> list[str]:
        """The directories to reset. They belong to this task alone, so none is a link or lies on a volume."""
        local = self._local
        candidates = {local}
        if os.path.basename(local) == "local":
            task_directory = os.path.dirname(local)  # `/` for a task with its own root file system
            temporary = os.path.join(task_directory, "tmp")
            with suppress(OSError):
                os.mkdir(temporary)  # an image may have none
            candidates.add(temporary)
        volumes = [point for point in kernel.mount_points() if point != "/" and not is_within(local, [point])]
        directories = {path for path in candidates if os.path.isdir(path) and os.path.realpath(path) == path}
        return sorted(path for path in directories if not is_within(path, volumes))

    def _take_over_mark(self) -> None:
        """Learn whether this task's last start was killed during an item, and mark the worker as idle."""
        with suppress(ValueError):  # the first start finds an empty file
            first_line = os.read(self._mark, 100).partition(b"\n")[0]
            state, position, _, kills = first_line.split()
            if state in (RUNNING, KILLED):
                self.interrupted = [int(position)]
                self._kills = int(kills) + 1
        paths = {
            "checkpoint": self.for_node(self._checkpoint),
            "outputs": list(map(self.for_node, self._outputs)),
            "takes_all": not self._reuses,
        }
        os.pwrite(self._mark, MARK % (IDLE, 0, 0, 0) + json.dumps(paths).encode(), 0)

    def _fetch_uploads(self, paths: Sequence[str]) -> None:
        """Have the node write these uploaded files again."""
        for start in range(0, len(paths), FETCHED_FILES):
            batch = paths[start : start + FETCHED_FILES]
            ask_node("restore_upload", paths=list(map(self.for_node, batch)))

    def _end_attempt(self) -> Changes | None:
        """End what the attempt has left running, and then list the changed files. None if nothing has changed."""
        leftovers.end_descendants()
        self._segments.remove_all()
        return self._files.changes()

    def _touches_checkpoint(self, changes: Changes) -> bool:
        return any(is_within(path, [self._checkpoint]) for path in (*changes.written, *changes.lost))

    def _store_checkpoint(self, changes: Changes, *, has_failed: bool, was_killed: bool) -> None:
        is_changed = self._touches_checkpoint(changes)
        is_required = item_rules.must_store_checkpoint(
            is_restored=self._is_checkpoint_restored,
            is_changed=is_changed,
            has_failed=has_failed,
            is_named=self._is_checkpoint_named,
        )
        # The node may have stored a save while the item ran, even a save that the item has deleted since. Only the
        # node knows, and replaces such a generation with the final state.
        may_have_generation = is_changed or self._checkpoint in changes.opened
        if not (is_required or may_have_generation):
            return
        ending = item_rules.checkpoint_ending(has_failed=has_failed, was_killed=was_killed)
        details: dict[str, object] = {"ending": ending, "is_optional": not is_required}
        if has_failed and is_changed:  # `orch job retry` continues with these files
            details["files"] = self._files_for_node(self._results(changes, with_others=not self._reuses))
        try:
            self._ask_about_checkpoint("store_checkpoint", **details)
        except Rejected as rejection:
            self._warn_of_checkpoint(rejection)

    def _ask_about_checkpoint(self, action: str, **details: object) -> None:
        paths = [self.for_node(self._checkpoint)]
        ask_node(action, position=self._position, index=self._index, paths=paths, **details)

    def _warn_of_checkpoint(self, cause: object) -> None:
        """A checkpoint only saves time, so its loss does not fail the item."""
        print(f"warning: the checkpoint of item {self._index} is not stored: {cause}", file=sys.stderr)

    def _reset_changes(self) -> None:
        changes = self._files.changes()
        if changes:
            self._reset(changes)

    def _reset(self, changes: Changes) -> None:
        declared = [self._checkpoint, *self._outputs]
        if self._reuses:
            self._files.undo_part(changes, lambda path: is_within(path, declared))
            changed = (*changes.written, *changes.lost)
            self._of_earlier_items = {path for path in changed if not is_within(path, [*declared, *self._memory])}
        else:
            self._files.undo(changes)
        self._enter_working_directory()

    def _enter_working_directory(self) -> None:
        """An item or a reset may have replaced the directory. A partial reset does not undo its removal."""
        with suppress(FileExistsError):
            os.mkdir(self._code)
        os.chdir(self._code)
