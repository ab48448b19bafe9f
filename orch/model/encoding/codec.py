"""Record encoding: MessagePack for the Raft log and RPC, JSON for the API.

An encoded command starts with its number (`command.CODES`) and a format version, so that a newer format is rejected
with a clear error instead of being misread. So is an unknown field (`schemas.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from itertools import islice
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from orch.formats import run_meta
from orch.formats.state.commands import upgraded_command
from orch.formats.state.rows import has_fingerprint
from orch.model.allocs.blocks import from_blocks, to_blocks
from orch.model.allocs.packed_metric import PackedMetric
from orch.model.allocs.task_states import PackedStates
from orch.model.command import (
    CODES,
    ApplyPlanResults,
    ClusterMetadata,
    JobRegister,
)
from orch.model.command_base import Command, Together
from orch.model.document import Document
from orch.model.encoding.schemas import NewerData, check_fields, fingerprint
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.levels import FORMAT_VERSION

MAX_SHARED: Final = 16 << 10
"""Size in bytes of the largest task groups that jobs share in memory."""
FORM_BYTES: Final = 32 << 20
MAX_FORMS: Final = 16
"""The limits of the cache of newly encoded task groups."""
PIECE_BYTES: Final = 256 << 10
MAX_COMPARED: Final = 2
"""The newest versions of a large job whose groups the next version may share."""
_NUMBERS: Final = {kind: number for number, kind in CODES.items()}


def _to_plain(value: Any) -> Any:
    """Documents are encoded as their JSON form, without default values."""
    if type(value) is PackedMetric:
        return value.unpacked()
    if isinstance(value, Document):
        return value.to_short_json()
    if type(value) is PackedStates:
        return dict(value.items())
    raise NotImplementedError(f"{type(value).__name__} has no encoded form")


def _from_plain(kind: type, value: Any) -> Any:
    if isinstance(kind, type) and issubclass(kind, Document):
        return kind.model_validate(value)
    raise NotImplementedError(f"{kind.__name__} has no decoded form")


class _DecodedGroups(tuple[TaskGroup, ...]):
    """A job's groups with their encoding, which is reused for schedulers, nodes and snapshots."""

    form: bytes


class _RecentForms:
    """The encodings of new groups, cached so that a thread can encode a large job in advance.

    The entries are replaced as a whole, so threads need no lock: a race only loses an entry.
    """

    def __init__(self) -> None:
        self._entries: tuple[tuple[tuple[TaskGroup, ...], bytes], ...] = ()

    def of(self, groups: tuple[TaskGroup, ...]) -> bytes:
        for cached, form in self._entries:
            if cached is groups:
                return form
        form = msgspec.msgpack.encode([group.to_short_json() for group in groups])
        entries = ((groups, form), *self._entries[: MAX_FORMS - 1])
        while len(entries) > 1 and sum([len(entry[1]) for entry in entries]) > FORM_BYTES:
            entries = entries[:-1]
        self._entries = entries
        return form


_forms: Final = _RecentForms()


def encode_hook(value: Any) -> Any:
    """The MessagePack form of a document or a packed value."""
    if type(value) is PackedStates:
        return msgspec.Raw(value.encoded())
    if type(value) is PackedMetric or not isinstance(value, Job):
        return _to_plain(value)
    job = run_meta.encodable(value)
    if not (groups := job.task_groups):
        return job.to_short_json()
    plain = job.to_short_json(without="TaskGroups")
    form = groups.form if isinstance(groups, _DecodedGroups) else _forms.of(groups)
    plain["TaskGroups"] = msgspec.Raw(form)
    return plain


def decode_hook(kind: type, value: Any) -> Any:
    """Decode a document from another orch process without validation."""
    if not issubclass(kind, Document):
        return _from_plain(kind, value)
    if kind is not Job:
        return kind.trusted(value)
    if not value.get("TaskGroups"):
        return run_meta.decoded(Job.trusted(value))
    groups = _read_groups(value["TaskGroups"])
    return run_meta.decoded(Job.trusted(value | {"TaskGroups": []}).changed(task_groups=groups))


def _read_groups(plain: list[Any]) -> _DecodedGroups:
    """Equal groups are one object, so the children of a parameterized or periodic job need little memory."""
    form = msgspec.msgpack.encode(plain)
    known = _groups_with(form) if len(form) <= MAX_SHARED else []
    if not known:
        groups = _DecodedGroups(map(_small_group if len(form) <= MAX_SHARED else TaskGroup.trusted, plain))
        groups.form = bytes(memoryview(form))  # without the encoder's spare capacity
        known.append(groups)
    return known[0]


def _small_group(plain: dict[str, Any]) -> TaskGroup:
    """The tasks of a large job are decoded at once instead: their first reader would hold the event loop."""
    group = TaskGroup.trusted(plain | {"Tasks": None})
    return group if plain.get("Tasks") is None else group.changed(tasks=tuple(map(Task.lazy, plain["Tasks"])))


@lru_cache(maxsize=256)
def _groups_with(form: bytes) -> list[_DecodedGroups]:
    """A cell for the groups with this encoding; empty at first."""
    return []


_encoder: Final = msgspec.msgpack.Encoder(enc_hook=encode_hook)
_items: Final[msgspec.msgpack.Decoder[Any]] = msgspec.msgpack.Decoder(list[msgspec.Raw] | dict[str, msgspec.Raw])
_decoders: Final[dict[Any, msgspec.msgpack.Decoder[Any]]] = {}


def pack(value: Any) -> bytes:
    """Encode a record, or tuples, maps, numbers and strings of records, as MessagePack."""
    return _encoder.encode(value)


def unpack[T](data: bytes, kind: type[T]) -> T:
    """The inverse of `pack` for a known type."""
    decoder = _decoders.get(kind)
    if decoder is None:
        decoder = _decoders[kind] = msgspec.msgpack.Decoder(kind, dec_hook=decode_hook)
    result: T = decoder.decode(data)
    return result


def unpack_in_pieces(data: bytes | msgspec.Raw, levels: int = 8) -> Any:
    """`unpack` for plain data on a thread: one call for a million values would hold the GIL for 100 ms."""
    if len(data) < PIECE_BYTES or not levels:
        return msgspec.msgpack.decode(data)
    try:
        items = _items.decode(data)
    except msgspec.ValidationError:  # a string, or a map with other keys
        return msgspec.msgpack.decode(data)
    if isinstance(items, list):
        return [unpack_in_pieces(item, levels - 1) for item in items]
    return {key: unpack_in_pieces(item, levels - 1) for key, item in items.items()}


def encode_command(command: Command, level: int = FORMAT_VERSION) -> bytes:
    """Encode a command for the Raft log of a cluster at this feature level."""
    number = _NUMBERS[type(command)]
    if isinstance(command, ClusterMetadata):  # a server that lacks the new level must stop at this entry
        level = max(level, command.level)
    if isinstance(command, ApplyPlanResults) and len(command.allocs_updated) > 1:
        command = replace(command, allocs_updated=(), placed=to_blocks(command.allocs_updated))
    return bytes((level, number)) + pack(replace(command, writer_schema=fingerprint(type(command))))


def decode_command(data: bytes) -> Command:
    """The inverse of `encode_command`.

    Raises: NewerData if the command, its format or one of its fields is unknown.
    """
    check_format(data, FORMAT_VERSION)
    return decode_checked(data)


def check_format(data: bytes, newest: int) -> None:
    """Raises: NewerData if a release whose newest level is `newest` cannot read the whole command."""
    version, number = data[0], data[1]
    if not 1 <= version <= newest or number not in CODES:
        raise NewerData(
            f"the log holds a command of kind {number}, format {version}, which this version of orch does not know "
            f"(it knows formats up to {newest}): run the orch version that wrote it, or a newer one"
        )


def decode_checked(data: bytes) -> Command:
    """`decode_command` for an entry that has passed `check_format`, or for a part of such an entry."""
    return _decode(data, data)


def _decode(data: bytes, whole: bytes) -> Command:
    """`data` may lack fields of the entry `whole`, which the caller decodes itself."""
    version, kind = data[0], CODES.get(data[1])
    if kind is None:
        raise NewerData(
            f"the log holds a command of kind {data[1]}: run the orch version that wrote it, or a newer one"
        )
    command = unpack(data[2:], kind)
    if command.writer_schema != fingerprint(kind) and has_fingerprint(version):
        check_fields(whole[2:], kind, f"a {kind.__name__} command in the log")
    command = replace(command, writer_schema=0)
    if isinstance(command, ApplyPlanResults) and command.placed:
        return replace(command, allocs_updated=tuple(from_blocks(command.placed)), placed=())
    return upgraded_command(command, version)


def together(commands: Sequence[Command], level: int = FORMAT_VERSION) -> Command:
    """Combine commands into one command; `parts_of` is the inverse."""
    if len(commands) == 1:
        return commands[0]
    return Together(commands=tuple([encode_command(command, level) for command in commands]))


def parts_of(command: Command) -> tuple[Command, ...]:
    """The commands in a `Together` batch, or the command itself if it is not a batch."""
    if not isinstance(command, Together):
        return (command,)
    encoded = command.commands
    return encoded.parts if isinstance(encoded, _DecodedParts) else tuple(map(decode_checked, encoded))


class _DecodedParts(tuple[bytes, ...]):
    """The encoded commands of a batch, with their decoded form."""

    parts: tuple[Command, ...]


Versions = Callable[[str, str], Iterable[Job]]
"""The stored versions of a job, by its namespace and ID."""


def decode_ahead(data: bytes, versions: Versions = lambda namespace, job_id: ()) -> Command:
    """`decode_checked` for a thread. It also does the slow work of later calls of `parts_of` and `pack`."""
    command = _decode_registration(data, versions) if CODES.get(data[1]) is JobRegister else decode_checked(data)
    if isinstance(command, Together):
        encoded = _DecodedParts(command.commands)
        encoded.parts = tuple(decode_ahead(part, versions) for part in encoded)
        return replace(command, commands=encoded)
    if isinstance(command, JobRegister):
        pack(command.job)  # schedulers and nodes will get these bytes
    return command


def _decode_registration(data: bytes, versions: Versions) -> Command:
    """Decode the job's groups one at a time, and the rest of the command as usual.

    Later log entries wait meanwhile, so the groups that a scale or a revert leaves unchanged are not decoded again.
    """
    fields = _items.decode(memoryview(data)[2:])
    job = _items.decode(fields["Job"])
    if (form := job.pop("TaskGroups", None)) is None or len(form) <= MAX_SHARED:
        return decode_checked(data)
    command = _decode(data[:2] + pack({**fields, "Job": job}), data)
    assert isinstance(command, JobRegister), "the caller checked the command's number"
    known: dict[bytes, TaskGroup] = {}
    for version in islice(versions(command.job.namespace, command.job.id), MAX_COMPARED):
        if isinstance(stored := version.task_groups, _DecodedGroups):
            known.update(zip(map(bytes, _items.decode(stored.form)), stored, strict=True))
    groups = _DecodedGroups(
        known.get(bytes(one)) or TaskGroup.trusted(unpack_in_pieces(one)) for one in _items.decode(form)
    )
    groups.form = bytes(form)
    return replace(command, job=command.job.changed(task_groups=groups))


def from_json[T](value: Any, kind: type[T]) -> T:
    """Decode a record from plain JSON data. At any depth, null is treated as absent, like a zero value in Go.

    Raises: msgspec.ValidationError with the path of the invalid value.
    """
    return msgspec.convert(_without_nulls(value), kind, dec_hook=_from_plain, strict=False)


def to_json(value: Any) -> Any:
    """A record as plain JSON data, without the fields that have their default value."""
    return msgspec.to_builtins(value, enc_hook=_to_plain, str_keys=True)


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return [_without_nulls(item) for item in value]
    return value
