"""Invariants of every state. Tests and the simulator check them after each command."""

from __future__ import annotations

from collections import Counter

from orch.core.state.rows.tables import Tables
from orch.core.state.run_data import named_data, stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.status import BIN, job_status
from orch.model.allocs import alloc as allocs
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.history import GroupSummary
from orch.model.run_data.owners import VersionOwner
from orch.model.run_data.segments import LAYOUTS, STRIDE, Place, Use
from orch.model.run_data.spans import places_of
from orch.model.run_data.stored import GARBAGE, Chunk


def check_state(tables: Tables, view: Snapshot) -> None:
    """Assert every invariant; slow, as it reads everything."""
    for table in tables.all.values():
        assert table.modified <= view.index, f"table {table.name} was written at {table.modified}, after {view.index}"
        for key, record in table.rows.items():
            assert table.key_of(record) == key, f"a row of {table.name} is stored under the wrong key {key}"
        table.check()
    _check_jobs(view)
    _check_allocs(view)
    _check_deployments(view)
    check_run_data(view)
    check_names(view)


def check_run_data(view: Snapshot) -> None:
    """Assert that the reference counts and the namespaces' usage follow from the records."""
    chunks = stored.chunks(view)
    segments = stored.segments(view).values()
    uses: dict[tuple[str, Place], tuple[Chunk | Use, int]] = {key: (row, row.size) for key, row in chunks.items()}
    assert {segment.space for segment in segments} == set(view.rows(LAYOUTS)), "each space with segments has a layout"
    for segment in segments:
        assert segment.cohorts and segment.index_key in chunks, f"segment {segment.id} is empty, or has no index object"
        sizes = dict(enumerate(segment.sizes, segment.id * STRIDE))
        for cohort in segment.cohorts:
            addresses = segment.addresses(cohort.mask)
            assert cohort.size == sum(map(sizes.__getitem__, addresses)), f"segment {segment.id} has a wrong size"
            uses.update(((segment.space, address), (cohort.use, sizes.pop(address))) for address in addresses)
    for with_history in (True, False):
        references: Counter[tuple[str, Place]] = Counter(segment.index_key for segment in segments)
        usage: Counter[str] = Counter()
        for record in stored.records(view).values():
            if record.is_history and not with_history:
                continue
            usage[record.namespace] += len(record.content.inline)
            for key in ((record.space, place) for place in places_of(record)):
                assert key in uses, f"record {record.key} needs the deleted chunk {key}"
                usage[record.namespace] += 0 if key in references else uses[key][1]
                references[key] += 1
        for key, (use, _) in uses.items():
            counted = use.references if with_history else use.live_references
            assert counted == references[key], f"{key} counts {counted} of {references[key]} references"
        shown = stored.usage(view, with_history=with_history)
        assert shown == usage, f"the usage is {dict(shown)}, and the records need {dict(usage)}"
    for chunk in chunks.values() if view.rows(GARBAGE) else ():
        assert chunk.name not in view.rows(GARBAGE), f"{chunk.name} has a row, and is queued for deletion"


def check_names(view: Snapshot) -> None:
    """Assert that names, versions and the records of versions agree."""
    listed: set[tuple[str, str, int]] = set()
    for key, name in named_data.names(view).items():
        assert all(0 < number <= name.last_number for number in name.numbers), f"{key} would use a number again"
        assert {number for _, number in name.tags} <= set(name.numbers), f"a tag of {key} names no version"
        listed.update((*key, number) for number in name.numbers)
    assert listed == named_data.versions(view).keys(), "the names do not list exactly the versions"
    owners = {record.owner for record in stored.records(view).values() if isinstance(record.owned_by, VersionOwner)}
    needed = {version.records_owner for version in named_data.versions(view).values()}
    assert owners == needed, f"{owners ^ needed} have either a version or records, but not both"


def _check_jobs(view: Snapshot) -> None:
    for job in view.jobs():
        name = f"job {job.namespace}/{job.id}"
        versions = view.job_versions(job.namespace, job.id)
        assert versions, f"{name} has no versions"
        assert versions[0].version == job.version, f"{name} is at {job.version}, its newest is {versions[0].version}"
        numbers = [version.version for version in versions]
        assert numbers == sorted(set(numbers), reverse=True), f"versions of {name} are out of order: {numbers}"
        summary = view.job_summary(job.namespace, job.id)
        assert summary is not None, f"{name} has no summary"
        assert summary.create_index == job.create_index, f"the summary of {name} is of an earlier incarnation"
        missing = {group.name for group in job.task_groups} - summary.summary.keys()
        assert not missing, f"the summary of {name} lacks the groups {missing}"
        if view.live_alloc_count(job.namespace, job.id) and not job.stop:
            assert job_status(job, view) == "running", f"{name} has non-terminal allocations but is not running"
        _check_summary(view, name, summary.summary, view.allocs_by_job(job.namespace, job.id, any_create_index=False))


def _check_summary(view: Snapshot, name: str, groups: object, members: tuple[Allocation, ...]) -> None:
    """Assert that the summary's running and unknown counts are at least the number of such allocations."""
    assert isinstance(groups, dict)
    for group, counted in groups.items():
        assert isinstance(counted, GroupSummary)
        for status in (allocs.RUNNING, allocs.UNKNOWN):
            there = sum(alloc.client_status == status and alloc.task_group == group for alloc in members)
            shown = getattr(counted, BIN[status])
            assert shown >= there, f"{name} has {there} {status} allocations of {group}, its summary has {shown}"


def _check_allocs(view: Snapshot) -> None:
    for alloc in view.allocs():
        assert alloc.create_index <= alloc.modify_index <= view.index, (
            f"allocation {alloc.id} has an index beyond the state's"
        )
        following = view.alloc(alloc.next_allocation) if alloc.next_allocation else None
        if following is not None:
            assert following.previous_allocation, f"{following.id} replaces {alloc.id} but does not link to it"
        if view.job(alloc.namespace, alloc.job_id) is not None:
            assert view.job_of(alloc) is not None, f"the job version of allocation {alloc.id} is lost"


def _check_deployments(view: Snapshot) -> None:
    for deployment in view.deployments():
        for name, group in deployment.task_groups.items():
            reported = group.healthy_allocs + group.unhealthy_allocs
            where = f"deployment {deployment.id} group {name}"
            assert group.healthy_allocs >= 0, f"{where} has {group.healthy_allocs} healthy allocations"
            assert reported <= group.placed_allocs, f"{where}: {reported} reported of {group.placed_allocs} placed"
