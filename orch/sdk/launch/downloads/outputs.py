"""The outputs and the checkpoint that a job's tasks have stored: which generations count, and their download."""

from __future__ import annotations

import logging
import os
import posixpath
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Source, read_ranks
from orch.core.run_data.manifest import Entry, Kind, Manifest, contested, entries_below, local_path, merge
from orch.model import responses
from orch.model.errors import DataLost, Forbidden, NotFound, OrchError
from orch.model.run_data.data_refs import Publish
from orch.model.run_data.generations import by_slot, find_generation, warning_of, with_same_files
from orch.model.run_data.stored import Generation, JobKey, Part
from orch.model.values import SECOND
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.checkout import Checkout, decoded
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import OUTAGE_SECONDS, listed, open_store, shown
from orch.task import mlflow_stores
from orch.task.pasting import shell_command

log: Final = logging.getLogger("orch.sdk")


TRIES: Final = 3


class Stored(NamedTuple):
    """The newest generation of each task or gang, oldest first."""

    generations: Sequence[Generation] = ()
    manifests: Sequence[Manifest] = ()
    warning: str = ""
    """Why the files may not be whole."""
    contested: frozenset[bytes] = frozenset()
    """The files of which the manifests have only one of several ranks' versions."""

    def changes(self, *, checkpoint: bool) -> tuple[dict[str, Entry], dict[str, Entry]]:
        """What the run wrote, and what the run deleted, by local name."""
        written: dict[str, Entry] = {}
        removed: dict[str, Entry] = {}
        for manifest in self.manifests:
            paths = (manifest.checkpoint,) if checkpoint else manifest.outputs
            written.update(_by_name(manifest, manifest.below(paths)))
            removed.update(_by_name(manifest, entries_below(manifest.removed, paths)))
        return written, removed

    def unchanged(self, *, checkpoint: bool) -> dict[str, Entry]:
        """The uploads that the run left alone in its outputs or its checkpoint, by local name."""
        unchanged: dict[str, Entry] = {}
        for manifest in self.manifests:
            paths = (manifest.checkpoint,) if checkpoint else manifest.outputs
            unchanged.update(_by_name(manifest, entries_below(manifest.unchanged, paths)))
        return unchanged

    @property
    def edits(self) -> dict[str, Entry]:
        """The uploaded files that the run changed outside its outputs and its checkpoint, by local name."""
        return {
            name: entry for manifest in self.manifests for name, entry in _by_name(manifest, manifest.edited_uploads)
        }

    @property
    def new_files(self) -> dict[str, Entry]:
        """The stored files that the run created outside its outputs and its checkpoint, by local name."""
        return {name: entry for manifest in self.manifests for name, entry in _by_name(manifest, manifest.new_files)}

    @property
    def left_files(self) -> dict[str, bytes]:
        """The paths of the new files that only a node has, by local name. There may be `left_count` such files."""
        return {local_name(path): path for manifest in self.manifests for path in manifest.left}

    @property
    def left_count(self) -> int:
        return len(self.left_files) + sum(manifest.left_count - len(manifest.left) for manifest in self.manifests)

    def sizes(self, *, checkpoint: bool = False) -> dict[str, int]:
        """The size of each file, by local name."""
        written, _ = self.changes(checkpoint=checkpoint)
        entries = self.unchanged(checkpoint=checkpoint) | written
        return {name: entry.size for name, entry in entries.items() if entry.kind is not Kind.DIRECTORY}

    @property
    def left_note(self) -> str:
        """Names what the run changed outside its outputs and its checkpoint; empty if there is nothing."""
        return "\n".join(filter(None, [self.changes_note, self._new_files_note]))

    @property
    def changes_note(self) -> str:
        """The part of `left_note` about the uploaded files."""
        lines = [self.lost_changes_note]
        if edits := self.edits:
            command = self._command("-edits")
            lines.append(f"Uploaded files that the run edited, which `{command}` downloads: {listed(list(edits))}")
        return "\n".join(filter(None, lines))

    @property
    def unstored_note(self) -> str:
        """The part of `left_note` about the files that are not among the edits."""
        return "\n".join(filter(None, [self.lost_changes_note, self._new_files_note]))

    @property
    def lost_changes_note(self) -> str:
        """The part of `left_note` about the changes that cannot be downloaded."""
        lines = []
        if names := list(dict.fromkeys(local_name(path) for one in self.manifests for path in one.unstored)):
            names_text = listed(names, sum(manifest.unstored_count for manifest in self.manifests))
            lines.append(
                f"Uploaded files changed or deleted only on the node, because no -output names them: {names_text}"
            )
        if hidden := sum(manifest.hidden_edits for manifest in self.manifests):
            lines.append(
                f"The run edited or created {hidden} other file(s), which only a token with read-fs may download"
            )
        return "\n".join(lines)

    @property
    def _new_files_note(self) -> str:
        lines = []
        if names := list(self.new_files):
            lines.append(f"New files stored, although no -output names them: {listed(names)}")
        if names := list(self.left_files):
            lines.append(f"New files left on the node, because no -output names them: {listed(names, self.left_count)}")
        if lines:
            lines.append(f"To download the new files: {self._command('-new')}")
        return "\n".join(lines)

    def _command(self, flag: str) -> str:
        """Without a flag, `orch outputs` takes the outputs, or else both the edits and the new files."""
        job_id = self.generations[0][0].job_id
        has_outputs = any(self.changes(checkpoint=False)) or self.unchanged(checkpoint=False)
        has_both = self.edits and (self.new_files or self.left_files)
        if not has_outputs and not has_both:
            return shell_command("orch outputs", job_id)
        return shell_command(" ".join(("orch job outputs", flag)), job_id)


class Download(NamedTuple):
    """`names` are the files, from the download's directory. A run that only deleted files `has_changes` too."""

    names: list[str]
    has_changes: bool
    stored: Stored


def local_name(path: bytes) -> str:
    return decoded(local_path(path))


def _by_name(manifest: Manifest, entries: Iterable[Entry]) -> Iterator[tuple[str, Entry]]:
    """The entries with their local names. An absolute link to another file of the task becomes relative."""
    for entry in entries:
        name = local_path(entry.path)
        if path := manifest.linked_path(entry):
            target = posixpath.relpath(b"/" + local_path(path + b"/"), b"/" + posixpath.dirname(name))
            yield decoded(name), replace(entry, target=target)
        else:
            yield decoded(name), entry


def describe(client: Client, job: JobKey, outage_seconds: float = OUTAGE_SECONDS, generation: str = "") -> Stored:
    """Raises: NotFound if the job is unknown; DataLost."""
    return _with_stored(client, job, lambda _, stored: stored, outage_seconds, generation)


def download(
    client: Client,
    job: JobKey,
    directory: Path,
    *,
    checkpoint: bool = False,
    warn: Callable[[str], None] = log.warning,
    generation: str = "",
) -> Download:
    """Apply the run's changes to its outputs, or to its checkpoint, below the directory."""

    def write(remote: Remote, stored: Stored) -> Download:
        written, removed = stored.changes(checkpoint=checkpoint)
        unchanged = stored.unchanged(checkpoint=checkpoint)
        if not (written or removed or unchanged):
            return Download([], False, stored)
        names = check_out(Checkout(directory, job[1]), remote, written, removed, warn, unchanged)
        if note := age_note(client, job, stored):
            warn(note)
        if mixed := [name for name, entry in written.items() if entry.path in stored.contested]:
            warn(
                f"Warning: several nodes have written different versions of {listed(mixed)}; the download has only one"
            )
        if note := mlflow_stores.download_note(directory, names):
            warn(note)
        return Download(names, bool(names or removed or unchanged), stored)

    return _with_stored(client, job, write, OUTAGE_SECONDS, generation)


def download_edits(
    client: Client, job: JobKey, directory: Path, *, warn: Callable[[str], None], generation: str = ""
) -> Download:
    """Write the uploaded files that the run has edited below the directory."""

    def write(remote: Remote, stored: Stored) -> Download:
        edits = stored.edits
        names = check_out(Checkout(directory, job[1]), remote, edits, {}, warn) if edits else []
        return Download(names, bool(edits), stored)

    return _with_stored(client, job, write, OUTAGE_SECONDS, generation)


def check_out(
    checkout: Checkout,
    source: Source,
    written: dict[str, Entry],
    removed: dict[str, Entry],
    warn: Callable[[str], None],
    unchanged: dict[str, Entry] | None = None,
) -> list[str]:
    """`Checkout.apply`, with the checkout's notes as warnings. Raises: OrchError."""
    try:
        return checkout.apply(source, written, removed, unchanged)
    except OSError as error:
        path = shown(os.fsdecode(error.filename2 or error.filename or checkout.given_root))
        raise OrchError(f"cannot write the output {path}: {error.strerror}; the servers still have it") from None
    finally:
        for note in checkout.notes():
            warn(note)


def age_note(client: Client, job: JobKey, stored: Stored) -> str:
    """Says so if the files are not those of the task's end."""
    if stored.warning:
        return f"Warning: these files may be incomplete, because {stored.warning}"
    replaced = set()
    with suppress(OrchError):
        allocs = api.get_job_allocations(job[1], namespace=job[0] or None, history=True).send(client)
        replaced = {alloc["CreateIndex"] for alloc in allocs if alloc.get("NextAllocation")}
        replaced -= {alloc["CreateIndex"] for alloc in allocs if not alloc.get("NextAllocation")}
    for generation in stored.generations:
        is_final = all(record.part and record.part.is_final for record in generation)
        if not is_final or _part(generation).attempt in replaced:
            when = time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(generation[0].time // SECOND))
            how = "by an earlier attempt" if is_final else "while the task was still running"
            return f"Warning: these files are not final: they were stored at {when}, {how}"
    return ""


def _with_stored[T](
    client: Client, job: JobKey, use: Callable[[Remote, Stored], T], outage_seconds: float, generation: str
) -> T:
    """Starts again if a running task has replaced a generation meanwhile."""

    def attempt() -> T:
        return use(remote, _chosen(job, remote, generation) if generation else _current(client, job, remote))

    try:
        with open_store(client, job, outage_seconds) as remote:
            for _ in range(TRIES - 1):
                with suppress(NotFound):
                    return attempt()
            return attempt()
    except DataLost as error:
        raise DataLost(f"job {job[1]!r} stored its files, but the stored data is lost: {error}") from None


def _part(generation: Generation) -> Part:
    return generation[0].part or Part()


def _chosen(job: JobKey, remote: Remote, wanted: str) -> Stored:
    data = remote.describe()
    generation = find_generation([*data.generations, data.resume], wanted, job[1])
    ranks = read_ranks(remote, generation)
    return Stored([generation], [merge(ranks)], warning_of(generation), frozenset(contested(ranks)))


def _current(client: Client, job: JobKey, remote: Remote) -> Stored:
    """The newest generation of each slot, unless the job has since been changed to other work."""
    slots = {_part(in_slot[0]).slot: in_slot for in_slot in by_slot(remote.describe().generations)}
    newest = {slot: in_slot[0] for slot, in_slot in slots.items()}
    if not newest:
        return Stored()
    versions: dict[int, responses.Job] = {}
    with suppress(Forbidden, NotFound):
        request = api.get_job_versions(job[1], namespace=job[0] or None)
        versions = {version["Version"]: version for version in patiently(lambda: request.send(client))["Versions"]}
    parts = [_part(generation) for generation in newest.values()]
    last_version = max(part.job_version for part in parts)
    last_works = {part.work for part in parts if part.job_version == last_version}
    generations = []
    manifests = []
    mixed: set[bytes] = set()
    for part in sorted(parts, key=lambda part: (part.attempt, part.slot)):
        version = versions.get(part.job_version)
        if version is None and part.work not in last_works:
            continue
        ranks = read_ranks(remote, newest[part.slot])
        manifest = merge(ranks)
        if version is None or _is_same_work(manifest, version, versions[max(versions)]):
            generations.append(newest[part.slot])
            manifests.append(manifest)
            mixed.update(contested(ranks))
    warnings = (warning_of(with_same_files(one, slots[_part(one).slot])) for one in generations)
    return Stored(generations, manifests, next(filter(None, warnings), ""), frozenset(mixed))


def _is_same_work(manifest: Manifest, earlier: responses.Job, present: responses.Job) -> bool:
    """Whether the job still runs the task that stored the manifest. Scaling or stopping a job changes no task."""

    def works(job: responses.Job) -> Iterator[object]:
        for task in (task for group in job["TaskGroups"] for task in group["Tasks"]):
            options = task.get("Orch") or {}
            published = (Publish.parse(text).path for text in options.get("Publish") or ())
            paths = (*(options.get("Outputs") or ()), *published, options.get("Checkpoint") or "")
            if {os.fsencode(posixpath.normpath(path)) for path in paths} & {*manifest.outputs, manifest.checkpoint}:
                yield (
                    job["Meta"],
                    options.get("Inputs") or [],
                    [task.get(key) for key in ("Name", "Config", "Env", "Meta", "Templates", "Artifacts")],
                )

    return earlier is present or any(work in works(present) for work in works(earlier))
