"""Which of a job's generations hold its present files. Downloads and the servers' listings agree on that."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from orch.core.run_data.item_manifests import with_attempt_as_outputs, with_rank_names, with_worker_names
from orch.core.run_data.manifest import Manifest, contested, merge
from orch.model.run_data.data_refs import Publish
from orch.model.run_data.generations import by_slot, warning_of, with_same_files
from orch.model.run_data.stored import Generation, Part

if TYPE_CHECKING:
    from orch.model import responses

ReadRanks: TypeAlias = Callable[[Generation], Sequence[Manifest]]


class JobFiles(NamedTuple):
    """One generation of each task or gang, oldest first, and the merged manifest of each."""

    generations: Sequence[Generation] = ()
    manifests: Sequence[Manifest] = ()
    warning: str = ""
    """Why the files may not be whole."""
    contested: frozenset[bytes] = frozenset()
    """The files of which the manifests have only one of several ranks' versions."""


def first_part(generation: Generation) -> Part:
    return generation[0].part or Part()


def chosen_files(generation: Generation, read_ranks: ReadRanks) -> JobFiles:
    """The files of a generation that the user has named."""
    ranks = read_ranks(generation)
    files = with_attempt_as_outputs(merge(with_rank_names(ranks)))
    return JobFiles([generation], [files], warning_of(generation), frozenset(contested(ranks)))


def current_files(
    newest_first: Sequence[Generation], versions: Mapping[int, responses.Job], read_ranks: ReadRanks
) -> JobFiles:
    """The newest generation of each slot, unless the job has since been changed to other work.

    `versions` are the known versions of the job, by number.
    """
    slots = {first_part(in_slot[0]).slot: in_slot for in_slot in by_slot(newest_first)}
    parts = [first_part(in_slot[0]) for in_slot in slots.values()]
    last_version = max((part.job_version for part in parts), default=0)
    last_works = {part.work for part in parts if part.job_version == last_version}
    generations = []
    manifests = []
    warning = ""
    mixed: set[bytes] = set()
    for part in sorted(parts, key=lambda part: (part.attempt, part.slot)):
        version = versions.get(part.job_version)
        if version is None and part.work not in last_works:
            continue
        in_slot = slots[part.slot]
        ranks = read_ranks(in_slot[0])
        manifest = merge(with_rank_names(ranks))
        if version is None or _is_same_work(manifest, version, versions[max(versions)]):
            generations.append(in_slot[0])
            manifests.append(manifest)
            warning = warning or warning_of(with_same_files(in_slot[0], in_slot))
            mixed.update(contested(ranks))
    # Only the workers of a run have undeclared files in more than one slot.
    return JobFiles(generations, with_worker_names(manifests), warning, frozenset(mixed))


def _is_same_work(manifest: Manifest, earlier: responses.Job, present: responses.Job) -> bool:
    """Whether the job still runs the task that stored the manifest. Scaling or stopping a job changes no task."""
    declared = {*manifest.outputs, manifest.checkpoint} - {b""}

    def works(job: responses.Job) -> Iterator[object]:
        for task in (task for group in job["TaskGroups"] for task in group["Tasks"]):
            options = task.get("Orch") or {}
            published = (Publish.parse(text).path for text in options.get("Publish") or ())
            paths = (*(options.get("Outputs") or ()), *published, options.get("Checkpoint") or "")
            if not declared or declared & {posixpath.normpath(path).encode(errors="surrogateescape") for path in paths}:
                yield (
                    job["Meta"],
                    options.get("Inputs") or [],
                    [task.get(key) for key in ("Name", "Config", "Env", "Meta", "Templates", "Artifacts")],
                )

    return earlier is present or any(work in works(present) for work in works(earlier))
