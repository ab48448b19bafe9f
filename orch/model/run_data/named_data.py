"""What the replicated state says about named data.

The files of a version are ordinary records of run data (`owners.py`), so reference counts, quotas, repair and backups
treat a version like any other data.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from orch.model.command_base import Command
from orch.model.record import Record
from orch.model.run_data.owners import VersionOwner, key_of
from orch.model.run_data.stored import Owner

NAMES: Final = "data_names"
VERSIONS: Final = "data_versions"
PUBLICATIONS: Final = "data_publications"
READING_JOBS: Final = "data_reading_jobs"
INPUT_WAITS: Final = "data_input_waits"


class DataName(Record):
    """A name. The row outlasts its last version, so that no number is used twice.

    `numbers` are the versions that exist, oldest first. `readers` are the spaces of the namespaces that the name is
    shared with, so a later namesake of such a namespace inherits nothing.
    """

    namespace: str
    name: str
    last_number: int = 0
    numbers: tuple[int, ...] = ()
    tags: tuple[tuple[str, int], ...] = ()
    readers: tuple[str, ...] = ()


class DataVersion(Record):
    """An immutable version. `time` is in ns, `owner` is a team's member, and `inputs` are the job's pinned sources.

    The `inputs` also have the sources of the runs that the job has resumed. Only release 0.6.0 has
    written `warnings`. Users can change the `note` and the `meta`.
    """

    namespace: str
    name: str
    number: int = 0
    create_index: int = 0
    time: int = 0
    size: int = 0
    owner: str = ""
    job_id: str = ""
    commit: str = ""
    inputs: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    note: str = ""
    meta: tuple[tuple[str, str], ...] = ()

    @property
    def label(self) -> str:
        return f"{self.name}@{self.number}"

    @property
    def records_owner(self) -> Owner:
        return self.namespace, key_of(VersionOwner(name=self.name, number=self.number)), self.create_index


class Publication(Record):
    """The names and numbers that a job's latest successful run has published. `job_version` is that of the run."""

    namespace: str
    job_id: str
    job_version: int = 0
    versions: tuple[tuple[str, int], ...] = ()
    is_former: bool = False
    """The job has left the state, and the row stays for the job's dependants."""
    after: tuple[str, ...] = ()
    """Of a former job: its dependencies."""


class ReadingJob(Record):
    """A job of which some version has inputs. These rows spare the search for users all other jobs."""

    namespace: str
    job_id: str
    references: tuple[str, ...] = ()
    """The source of each input of the newest version, as the submitter wrote it; empty if that is unknown."""


class InputWait(Record):
    """An input of job `job_id` is pinned when job `producer` succeeds."""

    namespace: str
    producer: str
    job_id: str


def candidate_name(name: str, writer: str, number: int) -> str:
    """The record of files that become a version if the job succeeds. Of one writer's records, the newest counts."""
    return f"{candidate_prefix(name, writer)}{number}"


def candidate_prefix(name: str, writer: str) -> str:
    """`writer` is the ID of an allocation, or `items_writer` for an array."""
    return f"publish.{name}/{writer}/"


def size_writer(alloc_id: str) -> str:
    """Of a record without files, in which a rank states the size of the tree that the whole gang publishes."""
    return f"size-{alloc_id}"


def items_writer(job_version: int) -> str:
    return f"items-{job_version}"


class DataVersionCreate(Command):
    """Make an upload the next version of a name. `upload` is the key of its `UploadOwner`.

    `job_id`, `commit` and `inputs` are the origin of an upload that has the files of a run or of another version.
    With `follows`, the command fails unless that is the number of the name's newest version.
    """

    namespace: str
    name: str
    upload: str
    owner: str = ""
    time: int = 0
    job_id: str = ""
    commit: str = ""
    inputs: tuple[str, ...] = ()
    follows: int = 0


class DataNoteUpdate(Command):
    """Replace a version's note and metadata."""

    namespace: str
    name: str
    number: int
    note: str = ""
    meta: tuple[tuple[str, str], ...] = ()


class DataVersionsDelete(Command):
    """Delete versions with their tags, all or none, unless a job uses one of the versions."""

    namespace: str
    name: str
    numbers: tuple[int, ...]


class DataTagUpdate(Command):
    """Point a tag at a version. The number 0 removes the tag."""

    namespace: str
    name: str
    tag: str
    number: int = 0


class DataShareUpdate(Command):
    """Let the namespace `reader` read all versions of a name, or end that."""

    namespace: str
    name: str
    reader: str
    is_shared: bool = False


NAME_CODES: Final[Mapping[int, type[Command]]] = {
    235: DataVersionCreate,
    236: DataVersionsDelete,
    237: DataTagUpdate,
    238: DataShareUpdate,
    225: DataNoteUpdate,
}
