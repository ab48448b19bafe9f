"""The files that `orch run -in` has sent. They count as uploaded, so only the run's changes to them are results.

The task writes their record (`orch/task/receiving.py`). The node checks each file's content, and a false record can
hide only the task's own files.
"""

from __future__ import annotations

import json
import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from orch.common.run_data.packing import FileShrank, digest_of_file
from orch.core.run_data import tree
from orch.core.run_data.manifest import Entry, Kind
from orch.node.run_data.host.scanner import Cursor
from orch.node.run_data.tasks.undeclared import CODE
from orch.node.state.context import TaskContext
from orch.task import layout, receiving
from orch.task.left_out import LeftOut

MAX_RECORD_BYTES: Final = 256 << 20
"""About a million files."""


class _Sent(msgspec.Struct, frozen=True):
    version: str
    size: int = 0
    is_own: bool = False


def forget(context: TaskContext) -> None:
    """Call this when the upload is written again. Raises: OSError."""
    context.files.remove(f"{layout.LOCAL}/{layout.SENT}")


def _load(context: TaskContext) -> dict[bytes, Entry | None]:
    """What was last sent to each path, and None for a deletion. Without a usable record, all files are the run's."""
    try:
        text = context.files.read_bytes(f"{layout.LOCAL}/{layout.SENT_FILES}", MAX_RECORD_BYTES)
        records = {os.fsencode(name): msgspec.convert(sent, _Sent) for name, sent in json.loads(text).items()}
        return {
            CODE + b"/" + name: _entry(CODE + b"/" + name, sent)
            for name, sent in records.items()
            if not sent.is_own and {b"", b".", b".."}.isdisjoint(name.split(b"/")) and b"\0" not in name
        }
    except OSError, ValueError, AttributeError, RecursionError, msgspec.ValidationError:
        return {}


def _entry(path: bytes, sent: _Sent) -> Entry | None:
    kind, _, detail = sent.version.partition(":")
    if kind == receiving.ABSENT:
        return None
    if kind == receiving.DIRECTORY:
        return Entry(path, Kind.DIRECTORY, 0o755)
    if kind == receiving.LINK:
        return Entry(path, Kind.SYMLINK, 0o777, target=os.fsencode(detail))
    return Entry(path, size=sent.size, digest=bytes.fromhex(detail))


def _status_if_unchanged(cursor: Cursor, entry: Entry) -> tree.Status | None:
    with suppress(OSError, FileShrank):
        status = cursor.status(entry.path)
        if status is None or (status.kind, status.target) != (entry.kind, entry.target):
            return None
        if status.kind is not Kind.FILE:
            return status
        with cursor.open(entry.path) as file:
            if status.size == entry.size and digest_of_file(file.read, status.size) == entry.digest:
                return status
    return None


def with_sent_files(context: TaskContext, baseline: tree.Baseline, roots: Collection[bytes]) -> tree.Baseline:
    """The baseline as if the upload had had the sent files. `roots` are the checkpoint and the outputs."""
    sent = _load(context)
    if not sent:
        return baseline
    listing, uploaded = _without(baseline.listing, sent), _without(baseline.uploaded, sent)
    watched = _without(baseline.watched, sent)
    others = dict.fromkeys(path for path in baseline.other_uploads if path not in sent)
    by_products = LeftOut()
    with Cursor(context.directory) as cursor:
        for path, entry in sent.items():
            if entry is None:
                continue
            # A status without times equals that of no file, so the file counts as changed.
            status = _status_if_unchanged(cursor, entry) or tree.Status(
                entry.kind, size=entry.size, target=entry.target
            )
            if tree.is_within(path, roots):
                listing[path] = status
                uploaded[path] = replace(entry, mode=status.mode, mtime_ns=status.mtime_ns)
                continue
            if entry.kind is Kind.DIRECTORY:
                continue
            others[path] = None
            if not by_products.has(os.fsdecode(path), is_uploaded=True):
                watched[path] = (entry.digest, status)
    return replace(
        baseline,
        listing=listing,
        uploaded=uploaded,
        restored=_without(baseline.restored, sent),
        watched=watched,
        other_uploads=tuple(others),
    )


def _without[T](by_path: Mapping[bytes, T], paths: Collection[bytes]) -> dict[bytes, T]:
    return {path: value for path, value in by_path.items() if path not in paths}
