"""`orch run -in RUN`: sends the changed files to a run, and starts a command there."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from orch.cli.command import Call
from orch.cli.display.terminal import is_terminal
from orch.cli.exec_session import CHUNK, explained, has_terminal
from orch.cli.failure import Failure
from orch.cli.runs import run_line
from orch.cli.runs.entering import chosen_run, reject_other_flags, start_in, tasks_of
from orch.cli.websocket import WebSocket
from orch.model.errors import OrchError, SystemFailure
from orch.sdk.client.request import at
from orch.sdk.launch.transfers import Meter, listed, shown
from orch.sdk.launch.uploads import changed_files, run_origin, upload_rules
from orch.sdk.launch.uploads.project_files import Tree, is_bare_name
from orch.task import receiving
from orch.task.layout import RECEIVE_FILES

if TYPE_CHECKING:
    from orch.sdk.jobs.run_tasks import RunTask
    from orch.task.enter import Start

FLAGS: Final = ("in", "rank", "include", "exclude", "root")
REPLACED: Final = "replaced"
"""Beside the working directory: the files that were edited in the run, and then replaced or deleted."""
MAX_NAMED: Final = 10


def run_in_run(call: Call) -> int:
    """Returns the command's exit code. Raises: Failure."""
    reject_other_flags(call, FLAGS, f"`{call.program} run -in`")
    job = chosen_run(call, call.text("in"))
    if job.type != "batch":
        raise Failure(f"Error: {job.id} is an endpoint, whose files change with a release: use `{call.program} serve`")
    tasks = tasks_of(call, job, with_others=True)
    here = Path.cwd().resolve()
    try:
        root = _send_files(call, tasks, here)
    except Failure:
        raise
    except OrchError as error:
        raise Failure(
            f"Error: cannot send the files to run {job.id}, so the command has not started: {explained(error)}"
        ) from error
    except OSError as error:
        path = shown(os.fsdecode(error.filename or here))
        raise Failure(f"Error: cannot send {path}: {error.strerror}; omit the file with -exclude") from error
    start: Start = {"directory": here.relative_to(root).as_posix()}
    if run_line.is_script(call.args[0]):
        start["script"] = [Path(os.path.relpath(call.args[0])).as_posix(), *call.args[1:]]
    else:
        start["command"] = list(run_line.as_command(call.args))
    # A terminal has one stream of output, so a redirected stderr needs pipes.
    return start_in(call, tasks[0], start, with_terminal=has_terminal() and is_terminal(sys.stderr))


def _send_files(call: Call, tasks: Sequence[RunTask], here: Path) -> Path:
    """Bring all tasks up to date, and return the top of the upload."""
    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor(min(len(tasks), 16)))
        # The tasks start their receivers while this process reads the directory.
        receivers = [stack.enter_context(closing(_Receiver(call, task))) for task in tasks]
        origin, tree = _survey(call, min(tasks, key=lambda task: task.rank), here)
        versions = changed_files.versions_of(tree)
        uploaded = {name: known["version"] for name, known in origin.files.items()}
        changes = [changed_files.changes(tree, versions, uploaded | receiver.sent()) for receiver in receivers]
        total = sum(tree.files[name][0] for changed in changes for name in changed if name in tree.files)
        with Meter("Sending files", total) as meter:
            sending = []
            for task, receiver, changed in zip(tasks, receivers, changes, strict=True):
                # Ranks that leave different files at one path would fail the run.
                keep_in = f"{REPLACED}/rank-{task.rank}" if origin.is_gang else REPLACED
                messages = changed_files.messages(tree, changed, origin.files, keep_in, meter.advance)
                sending.append(pool.submit(receiver.take, messages))
            errors = [future.exception() for future in sending]
    for task, receiver in zip(tasks, receivers, strict=True):
        _name_kept(call, receiver.kept, f"rank {task.rank}" if origin.is_gang else "the run")
    for error in filter(None, errors):
        raise error
    _name_changes(call, changes[0])
    return tree.root


def _survey(call: Call, first: RunTask, here: Path) -> tuple[run_origin.Origin, Tree]:
    """Flags about the files also hold for the later commands in this allocation."""
    origin = run_origin.load_origin(call.client, (first.namespace, first.job_id), first.alloc_id)
    before = dict(vars(origin))
    root = _root(call, origin, here, first.job_id)
    origin.other_root = upload_rules.root_id(root)
    include = upload_rules.included(root, [here / path for path in call.texts("include")])
    exclude = [pattern if is_bare_name(pattern) else here / pattern for pattern in call.texts("exclude")]
    run_origin.add_patterns(include, upload_rules.excluded(root, exclude), into=origin)
    tree = run_origin.present_tree(origin, root, include, _own_program(call.args[0], root))
    notes = tree.notes()
    for note in notes:
        if note not in origin.notes:
            call.warn(note)
    origin.notes = notes
    if vars(origin) != before:
        run_origin.save_origin(first.alloc_id, origin)
    return origin, tree


def _own_program(word: str, root: Path) -> list[Path]:
    """The command's script or program, if that is a file of the project."""
    if not (run_line.is_script(word) or run_line.needs_upload(word)):
        return []
    path = Path(word).resolve()
    return [path] if path.is_relative_to(root) else []


def _root(call: Call, origin: run_origin.Origin, here: Path, job_id: str) -> Path:
    if call.has("root"):
        root = (here / call.text("root")).resolve()
        if not here.is_relative_to(root):
            raise Failure(f"Error: the root {call.text('root')} does not contain {here}: name a directory such as ..")
        return root
    found = run_origin.find_root(origin, here)
    if found is None:
        raise Failure(
            f"Error: run {job_id} was uploaded from another directory than {here}. Change to that directory, or add "
            "`-root .` to replace the run's files by those of this directory"
        )
    return found


def _name_kept(call: Call, kept: Mapping[str, str], place: str) -> None:
    for name, path in sorted(kept.items())[:MAX_NAMED]:
        call.warn(f"{shown(name)} was changed in {place}. That version is kept there as {shown(path)}")
    if len(kept) > MAX_NAMED:
        call.warn(f"{len(kept) - MAX_NAMED} more changed files are kept in {shown(os.path.commonpath(kept.values()))}")


def _name_changes(call: Call, changed: Mapping[str, str]) -> None:
    sent = sorted(name for name, version in changed.items() if version not in (receiving.ABSENT, receiving.DIRECTORY))
    deleted = sorted(name for name, version in changed.items() if version == receiving.ABSENT)
    for verb, names in (("Sent", sent), ("Deleted", deleted)):
        if names:
            call.warn(call.colour(f"{verb} {listed(names)}", "2"))


@final
class _Receiver:
    """An exec session with `orch/task/receiving.py` in one task. Methods raise OrchError."""

    def __init__(self, call: Call, task: RunTask) -> None:
        self.kept: Mapping[str, str] = {}
        self._call = call
        self._task = task
        self._is_closed = False
        where = at("client", "allocation", task.alloc_id, "exec")
        self._socket = WebSocket(call.client, where, task=task.task, command=json.dumps([RECEIVE_FILES]))
        self._replies = self._read()

    def _read(self) -> Iterator[dict[str, Any]]:
        pending = b""
        for message in self._socket.messages():
            if message.stderr:
                self._call.stderr.write_raw(message.stderr)
            if message.stdout:
                *lines, pending = (pending + message.stdout).split(b"\n")
                yield from map(json.loads, lines)

    def _reply(self) -> dict[str, Any]:
        reply: dict[str, Any] = next(self._replies, {"error": "its task has stopped"})
        self.kept = reply.get("kept", {})
        if reply.get("error"):
            raise SystemFailure(f"rank {self._task.rank}: {reply['error']}" if self._task.rank else reply["error"])
        return reply

    def sent(self) -> dict[str, str]:
        """The versions that earlier commands have sent."""
        return dict(self._reply()["sent"])

    def take(self, messages: Iterable[bytes]) -> None:
        """Send the changes, and wait until the task has applied them. Also raises OSError."""
        pending = bytearray()
        for message in messages:
            if self._is_closed:  # after Ctrl-C
                return
            pending += message
            while len(pending) > CHUNK:
                self._socket.send_input(pending[:CHUNK])
                del pending[:CHUNK]
        self._socket.send_input(pending)
        self._reply()

    def close(self) -> None:
        self._is_closed = True
        self._socket.hang_up()
        self._socket.close()
