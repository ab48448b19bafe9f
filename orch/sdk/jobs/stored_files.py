"""Lists and downloads the files that a job has stored, for its handle and for the CLI."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, TypeAlias, final

import msgspec

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import read_ranks
from orch.core.run_data.current_files import JobFiles, chosen_files, current_files, first_part
from orch.core.run_data.manifest import LEFT_ON_NODE, Entry, FileRole, Kind, Role, local_path
from orch.core.run_data.stored_trees import PathIndex, Tree, is_at_or_below, normal_path, overlay, tree_of
from orch.model.errors import BadRequest, DataLost, Forbidden, NotFound, OrchError
from orch.model.run_data.data_refs import ITEMS, Publish
from orch.model.run_data.generations import StoredGeneration, find_generation
from orch.model.run_data.owners import JobOwner
from orch.model.run_data.stored import JobKey
from orch.model.runs.run_json import run_of
from orch.model.values import SECOND
from orch.sdk.client import api
from orch.sdk.client.run_data import describe_generation
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.checkout import decoded
from orch.sdk.launch.downloads.download import download
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import OUTAGE_SECONDS, listed, open_store, shown
from orch.task import mlflow_stores
from orch.task.left_out import PARENT_PLACE
from orch.task.pasting import shell_command

if TYPE_CHECKING:
    from orch.model.responses import Job
    from orch.model.responses.job_blocks import Run
    from orch.sdk.array.item_outputs import ItemOutputs

TRIES: Final = 3

FileKind: TypeAlias = Literal["outputs", "checkpoint", "edits", "new files"]
"""Edits and new files are those that no output names."""


class Wanted(NamedTuple):
    """Some of a job's files. `paths` of the kind `outputs` also find the job's other files."""

    kind: FileKind = "outputs"
    paths: Sequence[str] = ()
    generation: str = ""
    item_directories: bool = False


class Taken(NamedTuple):
    """The wanted `tree`, and the `names` that a download has put in place. `note` names the job's other files."""

    tree: Tree
    note: str
    names: Sequence[str]
    is_found: bool
    """False if the job has stored no such file and no deletion. Every run has an empty checkpoint directory."""


def list_generations(client: Client, job: JobKey) -> list[StoredGeneration]:
    """Raises: NotFound."""
    reply = patiently(lambda: client.get("/v1/run-data/generations", namespace=job[0] or None, job=job[1]))
    return msgspec.convert(reply.data, list[StoredGeneration])


def take(
    client: Client, job: JobKey, wanted: Wanted, directory: Path | None, warn: Callable[[str], None] = lambda _: None
) -> Taken:
    """Download the wanted files below the directory, or only find them if there is no directory.

    Raises: NotFound for an unknown job, generation or path; DataLost; OrchError.
    """

    def attempt(stored: _Stored) -> Taken:
        tree = stored.select()
        names = [] if directory is None else stored.write(tree, directory, warn)
        for warning in stored.warnings(tree):
            warn(warning)
        note = "" if wanted.paths else stored.note(wanted.kind)
        return Taken(tree, note, names, is_found=bool(wanted.paths) or _has_changes(tree))

    return _with_stored(client, job, wanted, attempt, OUTAGE_SECONDS)


def files_note(client: Client, job: JobKey, besides: Sequence[str] = ()) -> str:
    """Names what a run has written, apart from its declared outputs and these paths. A hint waits through no outage."""
    with suppress(OrchError):
        return _with_stored(client, job, Wanted(), lambda stored: stored.note(None, besides), 0)
    return ""


def _with_stored[T](client: Client, job: JobKey, wanted: Wanted, use: Callable[[_Stored], T], seconds: float) -> T:
    """Starts again if a running task has replaced a generation meanwhile."""
    try:
        with open_store(client, job, seconds) as remote:
            for _ in range(TRIES - 1):
                try:
                    return use(_Stored(client, job, remote, wanted, seconds))
                except _NoSuchPath:
                    raise
                except NotFound:
                    continue
            return use(_Stored(client, job, remote, wanted, seconds))
    except DataLost as error:
        raise DataLost(f"job {job[1]!r} stored its files, but the stored data is lost: {error}") from None


class _NoSuchPath(NotFound):
    """Unlike a missing chunk, this is no reason to start again."""


@final
class _Stored:
    """One reading of what a job has stored."""

    def __init__(self, client: Client, job: JobKey, remote: Remote, wanted: Wanted, outage_seconds: float) -> None:
        self._client = client
        self._job = job
        self._remote = remote
        self._wanted = wanted
        self._outage_seconds = outage_seconds
        self._data = remote.describe()
        self._files = self._read_generations()

    def _read_generations(self) -> JobFiles:
        read = partial(read_ranks, self._remote)
        if wanted := self._wanted.generation:
            data = self._patiently(lambda: describe_generation(self._client, self._job, wanted))
            return chosen_files(find_generation([*data.generations, data.resume], wanted, self._job[1]), read)
        if not self._data.generations:
            return JobFiles()
        versions = []
        with suppress(Forbidden, NotFound):
            request = api.get_job_versions(self._job[1], namespace=self._job[0] or None)
            versions = self._patiently(lambda: request.send(self._client))["Versions"]
        return current_files(self._data.generations, {job["Version"]: job for job in versions}, read)

    def _patiently[T](self, step: Callable[[], T]) -> T:
        return patiently(step, time.monotonic() + self._outage_seconds)

    @cached_property
    def _document(self) -> Job | None:
        """None for a token that may read only the job's files."""
        request = api.get_job(self._job[1], namespace=self._job[0] or None, history=True)
        with suppress(Forbidden, NotFound):
            return self._patiently(lambda: request.send(self._client))
        return None

    @cached_property
    def _run(self) -> Run:
        """Empty for a job that is no run, or is unknown."""
        return {} if self._document is None else run_of(self._document)

    @cached_property
    def _items(self) -> ItemOutputs | None:
        """None if the wanted files are not those of an array's items or of a map's calls."""
        wanted = self._wanted
        array = self._run.get("Array")
        if (function := self._run.get("Function")) and function["Calls"] > 1:
            array = {"Items": function["Calls"]}
        if array is None or self._document is None or wanted.kind == "checkpoint" or wanted.generation:
            if wanted.item_directories:
                raise BadRequest("item directories apply only to the outputs of an array or a map")
            return None
        from orch.sdk.array.item_outputs import ItemOutputs  # only these runs need the call log

        tasks = (task for group in self._document["TaskGroups"] for task in group["Tasks"])
        texts = (text for task in tasks for text in (task.get("Orch") or {}).get("Publish") or ())
        published = [normal_path(Publish.parse(text).path).removeprefix(ITEMS) for text in texts]
        generations = self._data.generations
        return ItemOutputs(
            self._client, self._job, self._remote, generations, array, wanted.item_directories, published
        )

    @cached_property
    def _trees(self) -> dict[Role, Tree]:
        """The outputs and the changes."""
        outputs, changes = (tree_of(self._files.manifests, role, decoded) for role in (Role.OUTPUTS, Role.CHANGES))
        if (items := self._items) is None:
            return {Role.OUTPUTS: outputs, Role.CHANGES: changes}
        of_workers = overlay([outputs, changes])  # with `reuse`, undeclared files belong to no item
        if not items.declared:
            return {Role.OUTPUTS: overlay([of_workers, items.tree]), Role.CHANGES: Tree()}
        # A node of 0.6.0 has also stored the outputs that an interrupted item left in the worker's directory.
        return {Role.OUTPUTS: items.tree, Role.CHANGES: overlay([_outside(of_workers, items.declared), items.changes])}

    @cached_property
    def _has_declared_outputs(self) -> bool:
        if self._items is not None:
            return bool(self._items.declared)
        return not all(manifest.keeps_all for manifest in self._files.manifests)

    def _tree(self, kind: FileKind) -> Tree:
        if kind == "outputs":
            return self._trees[Role.OUTPUTS]
        if kind == "checkpoint":
            return tree_of(self._files.manifests, Role.CHECKPOINT, decoded)
        written = self._trees[Role.CHANGES if self._has_declared_outputs else Role.OUTPUTS].written
        return Tree(written).where(lambda _, entry: _is_edit(entry) == (kind == "edits"))

    def select(self) -> Tree:
        """Raises: NotFound for a path that the job has not stored; Forbidden if the token hides all wanted files."""
        wanted = self._wanted
        items = self._items  # which also rejects item directories where they mean nothing
        tree = self._tree(wanted.kind)
        if not wanted.paths:
            if not (_has_changes(tree) or (wanted.kind == "outputs" and self._has_declared_outputs)):
                self._check_hidden("the wanted files")
            return tree
        if wanted.kind == "outputs":
            tree = overlay([self._tree("checkpoint"), self._trees[Role.CHANGES], tree])
        index = PathIndex(tree, decoded, items.written_as if items else {})
        return index.select([self._found(index, normal_path(path)) for path in wanted.paths])

    def _found(self, index: PathIndex, path: str) -> str:
        """A path counts from the top of the upload, or else from the directory in which the run has started."""
        candidates = [path, normal_path(f"{self._run.get('Directory') or '.'}/{path}")]
        if candidates[-1].startswith("../"):  # the places have a suffix if the run has used their names
            above = candidates[-1].removeprefix("..")
            candidates += [f"{PARENT_PLACE}_{above}", PARENT_PLACE + above]
        for candidate in candidates:
            if index.has(candidate):
                return candidate
        self._check_hidden(shown(path) if path else "the wanted files")
        among = "" if self._wanted.kind == "outputs" else f" in its {self._wanted.kind}"
        advice = f"`{shell_command('orch job outputs -list', self._job[1], '.')}` lists the stored files"
        if not path:
            raise _NoSuchPath(f"job {self._job[1]!r} has stored no files{among}")
        if path in self._not_stored:
            advice = "the run has created, changed or deleted it only on its node"
        elif nearest := index.nearest(path):
            advice = f"the nearest {'names are' if len(nearest) > 1 else 'name is'} {listed(nearest)}"
        raise _NoSuchPath(f"job {self._job[1]!r} has stored nothing at {shown(path)}{among}: {advice}")

    @property
    def _hidden_count(self) -> int:
        """How many files the API has left out for this token."""
        return sum(manifest.omitted.get(FileRole.UNDECLARED, 0) for manifest in self._files.manifests)

    def _check_hidden(self, missing: str) -> None:
        """Raises: Forbidden if what is missing may be among the hidden files."""
        if self._hidden_count and self._wanted.kind != "checkpoint":
            raise Forbidden(
                f"cannot read {missing} of job {self._job[1]!r}: its {self._hidden_count} file(s) that no -output "
                "names need a token with read-fs"
            )

    def write(self, tree: Tree, directory: Path, warn: Callable[[str], None]) -> list[str]:
        owner = JobOwner(job_id=self._job[1])
        names = []
        if self._items is not None and (in_listings := self._items.in_listings):
            blocks = self._items.blocks
            if not (part := tree.where(lambda name, _: name in in_listings)).is_empty:
                names += download(owner, part, blocks, directory, warn, blocks.digest_block)
            tree = tree.where(lambda name, _: name not in in_listings)
        if not tree.is_empty:
            names += download(owner, tree, self._remote, directory, warn)
        if note := mlflow_stores.download_note(directory, names):
            warn(note)
        return names

    def warnings(self, tree: Tree) -> Iterator[str]:
        """Why the tree's files may not be what the user expects."""
        if self._items is not None:
            yield from self._items.notes(tree) if self._wanted.kind == "outputs" else ()
            return
        if _has_changes(tree) and (warning := self._age_warning()):
            yield warning
        if mixed := [name for name, entry in tree.written.items() if entry.path in self._files.contested]:
            names = listed(mixed)
            yield f"Warning: several nodes have written different versions of {names}; the download has only one"

    def _age_warning(self) -> str:
        """Says so if the files are not those of the task's end."""
        if self._files.warning:
            return f"Warning: these files may be incomplete, because {self._files.warning}"
        replaced = set()
        with suppress(OrchError):
            request = api.get_job_allocations(self._job[1], namespace=self._job[0] or None, history=True)
            allocs = request.send(self._client)
            replaced = {alloc["CreateIndex"] for alloc in allocs if alloc.get("NextAllocation")}
            replaced -= {alloc["CreateIndex"] for alloc in allocs if not alloc.get("NextAllocation")}
        for generation in self._files.generations:
            is_final = all(record.part and record.part.is_final for record in generation)
            if not is_final or first_part(generation).attempt in replaced:
                when = time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(generation[0].time // SECOND))
                how = "by an earlier attempt" if is_final else "while the task was still running"
                return f"Warning: these files are not final: they were stored at {when}, {how}"
        return ""

    @cached_property
    def _not_stored(self) -> list[str]:
        paths = (entry.path for manifest in self._files.manifests for entry in manifest.of(*LEFT_ON_NODE))
        of_items = self._items.not_stored if self._items else []
        return [*dict.fromkeys(decoded(_name_on_node(path)) for path in paths), *of_items]

    def note(self, taken: FileKind | None, besides: Sequence[str] = ()) -> str:
        """Names the files outside the declared outputs and the checkpoint that are not among those `taken`."""
        lines = list(self._lacking_lines([*besides, *(self._items.declared if self._items else ())]))

        def written(kind: FileKind) -> list[str]:
            return list(_outside(Tree(self._tree(kind).written), besides).files())

        if self._has_declared_outputs:
            if taken != "edits" and (edits := written("edits")):
                command = shell_command("orch outputs -edits", self._job[1])
                lines.append(f"Uploaded files that the run edited, which `{command}` downloads: {listed(edits)}")
            if taken != "new files" and (new_files := written("new files")):
                lines.append(f"New files stored, although no -output names them: {listed(new_files)}")
                lines.append(f"To download the new files: {shell_command('orch outputs -new', self._job[1])}")
        elif taken is None and (names := list(dict.fromkeys([*written("edits"), *written("outputs")]))):
            lines.append(f"The run wrote {listed(names)}")
            lines.append(f"To download the files: {shell_command('orch outputs', self._job[1])}")
        return "\n".join(lines)

    def _lacking_lines(self, besides: Sequence[str]) -> Iterator[str]:
        """About the changes that cannot be downloaded."""
        manifests = self._files.manifests
        names = [name for name in self._not_stored if not any(is_at_or_below(name, path) for path in besides)]
        if names:
            unnamed = sum(manifest.omitted.get(role, 0) for manifest in manifests for role in LEFT_ON_NODE)
            yield f"Created, changed or deleted only on the node: {listed(names, len(names) + unnamed)}"
        if hidden := self._hidden_count:
            yield f"The run edited or created {hidden} other file(s), which only a token with read-fs may download"


def _name_on_node(path: bytes) -> bytes:
    """As `local_path`, but a file above the upload has the path by which the run wrote it."""
    if not path.startswith(b"local/"):
        return b"../../" + path
    is_above = not path.startswith((b"local/code/", b"local/home/"))
    return b"../" + local_path(path) if is_above else local_path(path)


def _has_changes(tree: Tree) -> bool:
    has_files = any(entry.kind is not Kind.DIRECTORY for entry in tree.written.values())
    return has_files or bool(tree.deleted or tree.unchanged)


def _outside(tree: Tree, paths: Sequence[str]) -> Tree:
    return tree.where(lambda name, _: not any(is_at_or_below(name, path) for path in paths)) if paths else tree


def _is_edit(entry: Entry) -> bool:
    return entry.kind is not Kind.DIRECTORY and bool(entry.uploaded_digest)
