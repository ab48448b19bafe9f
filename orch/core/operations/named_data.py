"""Creating, tagging, sharing and deleting named data. Jobs publish and read meanwhile, so the log decides each race."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.core.operations.base import Decision, Operation, Subject, operation, write
from orch.core.operations.context import Context
from orch.core.operations.jobs import owner_of
from orch.core.operations.stored import ResultResponse
from orch.core.state.run_data import input_pins, named_data
from orch.core.state.snapshot import Snapshot
from orch.model.errors import BadRequest, Conflict, short_list
from orch.model.responses.write_responses import WriteResponse
from orch.model.run_data.data_refs import DataRef, check_name, check_tag
from orch.model.run_data.named_data import (
    DataNoteUpdate,
    DataShareUpdate,
    DataTagUpdate,
    DataVersionCreate,
    DataVersionsDelete,
)
from orch.model.run_data.owners import UploadOwner, key_of
from orch.model.runs.kinds import commit_of
from orch.task.pasting import shell_word

MAX_TAGS: Final = 1000
"""Of one name."""
MAX_NOTE_LENGTH: Final = 16_384
FOLLOWS_LEVEL: Final = 7
"""The feature level that has `DataVersionCreate.follows`."""


def _own(namespace: str, text: str) -> DataRef:
    """Raises: BadRequest."""
    ref = DataRef.parse(text)
    if ref.namespace not in ("", namespace):
        raise BadRequest(f'only namespace "{ref.namespace}" can change {ref.full_name}')
    return ref


@operation("data.create")
class CreateDataVersion(Operation[ResultResponse]):
    """Make an upload the next version of a name. The result is the new version.

    The upload has an output of the job `job_id`, or the files of the version `base`, if those are set.
    With `base_is_newest`, the request fails if the name has another newest version.
    """

    namespace: str
    name: str
    upload: str
    submitter: str = ""
    job_id: str = ""
    base: str = ""
    base_is_newest: bool = False

    def subject(self) -> Subject:
        return Subject(f"data {self.namespace} {self.name}")

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[ResultResponse]:
        check_name(self.name)
        command = DataVersionCreate(
            namespace=self.namespace,
            name=self.name,
            upload=key_of(UploadOwner(upload_id=self.upload)),
            owner=owner_of(snapshot, self.namespace, self.submitter),
            time=context.now,
        )
        if self.job_id:
            generation = input_pins.final_generation(snapshot, self.namespace, self.job_id)
            job = snapshot.job(self.namespace, self.job_id)
            inputs = generation[0].inputs if job is None else named_data.lineage_of(snapshot, job)
            commit = "" if job is None else commit_of(job)
            command = replace(command, job_id=self.job_id, commit=commit, inputs=inputs)
        if self.base:
            base = named_data.find_version(snapshot, self.namespace, _own(self.namespace, self.base))
            command = replace(command, inputs=(base.label, *command.inputs))
            if self.base_is_newest:
                named_data.check_newest(snapshot, self.namespace, self.name, base.number)
                if snapshot.level >= FOLLOWS_LEVEL:  # the lock does not hold back a job that publishes the name
                    command = replace(command, follows=base.number)
        return Decision((command,), lambda index: {"Index": index})


@operation("data.note", lock="data notes")
class NoteData(Operation[WriteResponse]):
    """Set a version's note, unless that is None, and these keys of its metadata. An empty value removes its key."""

    namespace: str
    ref: str
    note: str | None = None
    meta: tuple[tuple[str, str], ...] = ()

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        version = named_data.find_version(snapshot, self.namespace, _own(self.namespace, self.ref))
        note = version.note if self.note is None else self.note
        meta = tuple(sorted(pair for pair in dict((*version.meta, *self.meta)).items() if pair[1]))
        if any(not key for key, _ in meta):
            raise BadRequest("a key of a version's metadata cannot be empty")
        if (size := len(note) + sum(len(key) + len(value) for key, value in meta)) > MAX_NOTE_LENGTH:
            raise BadRequest(
                f"a version's note and metadata may have {MAX_NOTE_LENGTH} characters together, not {size}: "
                "put longer text into a file of the version"
            )
        return write(
            DataNoteUpdate(namespace=self.namespace, name=version.name, number=version.number, note=note, meta=meta)
        )


@operation("data.delete", lock="data tags")
class DeleteData(Operation[WriteResponse]):
    """Delete the version that `ref` names, or with `all_versions` those that exist now. A tag protects its version."""

    namespace: str
    ref: str
    all_versions: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        ref = _own(self.namespace, self.ref)
        name = named_data.find_name(snapshot, self.namespace, ref)
        numbers = name.numbers
        if bool(ref.number or ref.tag) == self.all_versions:
            raise BadRequest(
                f"name either one version, such as {ref.name}@{numbers[-1]}, "
                f"or all versions with `-all {shell_word(ref.name)}`"
            )
        if not self.all_versions:
            numbers = (named_data.find_version(snapshot, self.namespace, ref).number,)
        if tagged := [(tag, number) for tag, number in name.tags if number in numbers]:
            found = short_list([f'{ref.name}@{number} has the tag "{tag}"' for tag, number in tagged])
            raise Conflict(
                f"{found}, and a tagged version cannot be deleted: move each tag, or remove it as in "
                f"`orch data tag -delete {shell_word(ref.name)} {shell_word(tagged[0][0])}`"
            )
        return write(DataVersionsDelete(namespace=self.namespace, name=ref.name, numbers=numbers))


@operation("data.tag", lock="data tags")
class TagData(Operation[WriteResponse]):
    """Point a tag at the version that `ref` names, or remove the tag from the name."""

    namespace: str
    ref: str
    tag: str
    removes: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        ref = _own(self.namespace, self.ref)
        check_tag(self.tag)
        tags = dict(named_data.find_name(snapshot, self.namespace, ref).tags)
        number = named_data.find_version(snapshot, self.namespace, ref).number
        if self.removes and (ref.number or ref.tag) and tags.get(self.tag, number) != number:
            raise BadRequest(f'the tag "{self.tag}" is on {ref.name}@{tags[self.tag]}, not on {ref}')
        if not self.removes and self.tag not in tags and len(tags) >= MAX_TAGS:
            raise BadRequest(f'"{ref.name}" has {MAX_TAGS} tags, which is the limit')
        number = 0 if self.removes else number
        return write(DataTagUpdate(namespace=self.namespace, name=ref.name, tag=self.tag, number=number))


@operation("data.share")
class ShareData(Operation[WriteResponse]):
    """Let the namespace `reader` read a name, or end that."""

    namespace: str
    ref: str
    reader: str
    removes: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        ref = _own(self.namespace, self.ref)
        if ref.number or ref.tag:
            raise BadRequest(f"a name is shared with all of its versions: write {ref.name}, not {ref}")
        if self.reader == self.namespace:
            raise BadRequest(f'namespace "{self.namespace}" owns "{ref.name}": name another namespace')
        shared = not self.removes
        return write(DataShareUpdate(namespace=self.namespace, name=ref.name, reader=self.reader, is_shared=shared))
