"""Computes the capacity to reserve for a job that does not fit now.

The search removes running batch allocations from an overlay in the order of their time limits, and places the job's
missing allocations wherever they then fit, with the scheduler's own feasibility checks. Service and system allocations
are never removed, so a job that needs their capacity gets no reservation. Neither is a batch allocation without a time
limit once the job has waited for it for the reservation timeout, because such an allocation may never end.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple, final

import numpy as np

from orch.core.scheduling.ask import Ask, Grant
from orch.core.scheduling.assignment.cards import Pin
from orch.core.scheduling.assignment.devices import matches
from orch.core.scheduling.assignment.shares import ShareRequest
from orch.core.scheduling.draw import draw_from
from orch.core.scheduling.placing import placer_for
from orch.core.scheduling.ranking.fit_column import NO_FIT
from orch.core.scheduling.ranking.select import Placer
from orch.core.scheduling.views.arrays import Bools, Ints
from orch.core.scheduling.views.overlay import Overlay
from orch.core.scheduling.views.view import ClusterView
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, SYSBATCH, Job, TaskGroup
from orch.model.jobs.resources import AllocatedDevice
from orch.model.nodes.fit import core_speeds
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.waiting import Claim, Reservation
from orch.model.values import HOUR

NO_LIMIT: Final = 1 << 62
"""The end of a batch allocation without `max_run_duration`."""
DEFAULT_TIMEOUT: Final = 4 * HOUR
"""How long a reservation waits for an allocation without a time limit, unless the namespace's policy says otherwise."""
HORIZON: Final = 30 * 24 * HOUR
"""A time limit that is further away counts as no limit."""
MANY: Final = 1 << 20
"""More allocations than any node holds."""


class Need(NamedTuple):
    """Allocations of one group that must be placed together."""

    group: TaskGroup
    number: int
    pin: Pin = ()


class _Ending(NamedTuple):
    end: int
    row: int
    alloc: Allocation


def expected_end(view: ClusterView, alloc: Allocation, now: int) -> int | None:
    """When an allocation reaches its time limit; NO_LIMIT if it has no limit; None if it is not batch work."""
    facts = view.job_facts(alloc)
    if facts is None or facts.type not in (BATCH, SYSBATCH):
        return None
    if alloc.is_server_terminal:
        return now
    for group, limit in facts.time_limits:
        if group == alloc.task_group:
            end = max((alloc.create_time or now) + alloc.extended_limit(limit), now)
            return end if end - now <= HORIZON else NO_LIMIT
    return NO_LIMIT


def fits_empty_cluster(
    bundle: EvalBundle, job: Job, view: ClusterView, needs: Iterable[Need], known: Mapping[str, Placer]
) -> bool:
    """Whether each group would fit on the ready nodes if nothing ran there. True does not prove that the job fits."""

    def most_of(group: TaskGroup, pin: Pin) -> Ints:
        placer = known.get(group.name) or placer_for(
            Overlay(view, job), bundle, job, group, draw_from(job.id), None, pin=pin
        )
        return _most_per_node(placer)

    if job.orch is None or not job.orch.gang_within:
        return all(most_of(group, pin).sum() >= number for group, number, pin in needs)
    domains = _domains(view, job)
    possible = np.ones(int(domains.max(initial=-1)) + 1, np.bool_)
    for group, number, pin in needs:
        most = np.where(domains >= 0, most_of(group, pin), 0)
        possible &= np.bincount(np.maximum(domains, 0), most, len(possible))[: len(possible)] >= number
    return bool(possible.any())


def _domains(view: ClusterView, job: Job) -> Ints:
    """Each row's value of `gang_within` as a code, or -1 if the node lacks the attribute."""
    if job.orch is None or not job.orch.gang_within:
        return np.zeros(view.size, np.int64)
    codes, values = view.target(job.orch.gang_within)
    has_value = np.array([value is not None for value in values], np.bool_)
    return np.where(has_value[codes[: view.size]], codes[: view.size], -1) if values else np.full(view.size, -1)


def _most_per_node(placer: Placer) -> Ints:
    """An upper bound of the group's allocations on each empty node."""
    view, ask = placer.overlay.view, placer.ask
    most = np.minimum(view.max_allocs[: view.size], MANY)
    for place, wanted in enumerate((ask.usage.cpu, ask.usage.memory, ask.usage.disk)):
        if wanted > 0:
            most = np.minimum(most, view.capacity[place, : view.size] // wanted)
    if whole := _whole_devices(ask):
        memo = view.ask_kinds(
            ("devices", ask.devices),
            lambda node: sum(
                sum(instance.healthy for instance in group.instances)
                for group in node.node_resources.devices
                if any(matches(group, request) for request in ask.devices)
            ),
        )
        by_value = np.array([value or 0 for value in memo.values] or [0], np.int64)
        most = np.minimum(most, by_value[memo.codes[view.kind_of[: view.size]]] // whole)
    if ask.cores:
        memo = view.ask_rows("core count", lambda node: len(core_speeds(node)))
        by_value = np.array([value or 0 for value in memo.values] or [0], np.int64)
        most = np.minimum(most, by_value[memo.codes[: view.size]] // ask.cores)
    if placer.hosts is not None:
        most = np.minimum(most, 1)
    return np.where(placer.static, np.maximum(most, 0), 0)


def _whole_devices(ask: Ask) -> int:
    return sum(request.count for request in ask.devices if not isinstance(request, ShareRequest))


def reserve(bundle: EvalBundle, job: Job, view: ClusterView, needs: Iterable[Need], now: int) -> Reservation | None:
    """The earliest reservation that holds all of `needs`; None if the end of all batch work would not suffice."""
    own = bundle.terms.own
    preferred = frozenset(view.rows.get(claim.node_id, -1) for claim in own.claims) if own else frozenset()
    largest_first = sorted(needs, key=lambda need: _size(Ask(job, need.group)), reverse=True)
    domains = _domains(view, job)
    endings: dict[int, list[_Ending]] = {}
    for ending in _endings(view, preferred, now):
        if ending.end != NO_LIMIT or not _has_lapsed(bundle, job, ending.alloc, now):
            endings.setdefault(int(domains[ending.row]), []).append(ending)
    best: tuple[tuple[bool, int, int, bool], Reservation] | None = None
    for domain, here in endings.items():
        search = _Search(bundle, job, view, domains == domain, here, preferred)
        if domain >= 0 and all(search.place(need) for need in largest_first):
            found = search.reservation(now)
            is_elsewhere = preferred.isdisjoint(view.rows[claim.node_id] for claim in found.claims)
            cost = (found.is_open_ended, search.open_ended_count, found.start, is_elsewhere)
            if found.start and (best is None or cost < best[0]):
                best = (cost, found)
    return None if best is None else best[1]


def _has_lapsed(bundle: EvalBundle, job: Job, alloc: Allocation, now: int) -> bool:
    timeout = bundle.policy.reservation_timeout or DEFAULT_TIMEOUT
    return now - max(alloc.create_time or now, job.submit_time) >= timeout


def has_given_up(bundle: EvalBundle, job: Job, view: ClusterView, now: int) -> bool:
    """Whether the job no longer counts on the end of some batch allocation without a time limit."""
    lapsed = (alloc for alloc in view.batch_allocs() if _has_lapsed(bundle, job, alloc, now))
    return any(expected_end(view, alloc, now) == NO_LIMIT for alloc in lapsed)


def _size(ask: Ask) -> tuple[int, int, int, int]:
    return _whole_devices(ask), ask.cores, ask.usage.memory, ask.usage.cpu


def _endings(view: ClusterView, preferred: frozenset[int], now: int) -> list[_Ending]:
    """The batch allocations by time limit.

    Those without a limit come last, one from each node in turn, so the search finds the node that waits for the
    fewest. Ties go to the nodes that are already reserved, which keeps their progress.
    """
    found = [
        _Ending(end, row, alloc)
        for alloc in view.batch_allocs()
        if (row := view.rows.get(alloc.node_id)) is not None and (end := expected_end(view, alloc, now)) is not None
    ]
    found.sort(key=lambda ending: (ending.end, ending.alloc.create_time, ending.alloc.id))
    turns, keyed = Counter[int](), []
    for place, ending in enumerate(found):
        turns[ending.row] += ending.end == NO_LIMIT
        keyed.append((ending.end, turns[ending.row], ending.row not in preferred, place))
    return [found[place] for *_, place in sorted(keyed)]


@final
class _Search:
    """Places a job's groups on some rows of an overlay while the allocations there end one by one."""

    def __init__(
        self,
        bundle: EvalBundle,
        job: Job,
        view: ClusterView,
        rows: Bools,
        endings: list[_Ending],
        preferred: frozenset[int],
    ) -> None:
        self._bundle, self._job, self._rows, self._preferred = bundle, job, rows, preferred
        self._overlay = Overlay(view, job)
        self._endings = iter(endings)
        self._finished: dict[int, list[int]] = {}
        self._grants: dict[int, list[Grant]] = {}
        self._awaited: dict[int, list[int]] = {}  # the ends on each row up to its last grant

    def place(self, need: Need) -> bool:
        """Place a group, ending as few allocations as possible. Returns whether the whole group fits."""
        placer = placer_for(
            self._overlay, self._bundle, self._job, need.group, draw_from(self._job.id), None, pin=need.pin
        )
        free = np.flatnonzero(self._rows & placer.static & (self._overlay.fit(placer.size) != NO_FIT)).tolist()
        left = need.number
        for row in self._rows_to_try(sorted(free, key=lambda row: row not in self._preferred)):
            while left and placer.static[row] and self._place_on(placer, row):
                left -= 1
            if not left:
                break
        return not left

    def _rows_to_try(self, free: list[int]) -> Iterator[int]:
        yield from free
        for end, row, alloc in self._endings:
            self._overlay.remove(alloc)
            self._finished.setdefault(row, []).append(end)
            yield row

    def _place_on(self, placer: Placer, row: int) -> bool:
        grant = placer.ask_row(row) if self._has_amounts(placer, row) else None
        if grant is None:
            return False
        job, node = self._job, self._overlay.view.nodes[row]
        assert node is not None, "a feasible row has a node"
        grants = self._grants.setdefault(row, [])
        alloc = Allocation(
            id=f"reserved/{row}/{len(grants)}",
            namespace=job.namespace,
            job_id=job.id,
            node_id=node.id,
            task_group=placer.ask.group.name,
            allocated_resources=grant.resources,
        )
        self._overlay.add_new((alloc,), (row,))
        grants.append(grant)
        self._awaited[row] = list(self._finished.get(row, ()))
        return True

    def _has_amounts(self, placer: Placer, row: int) -> bool:
        """A cheap necessary condition, which spares most rows the assignment of ports and devices."""
        view, size = self._overlay.view, placer.size
        cpu, memory, _ = self._overlay.use_in(row)[1]
        if cpu + size.cpu > view.capacity[0, row] or memory + size.memory > view.capacity[1, row]:
            return False
        wanted, node = _whole_devices(placer.ask), view.nodes[row]
        if not wanted or node is None:
            return True
        held = {name for alloc in self._overlay.allocs_on(row) for one in devices_of(alloc) for name in one.device_ids}
        instances = (instance for group in node.node_resources.devices for instance in group.instances)
        return sum(instance.id not in held for instance in instances) >= wanted

    @property
    def open_ended_count(self) -> int:
        """How many allocations without a time limit must end."""
        return sum(ends.count(NO_LIMIT) for ends in self._awaited.values())

    def reservation(self, now: int) -> Reservation:
        """The claims so far. `start` is 0 if no allocation must end: then capacity is not what the job lacks."""
        ends = [end for row in self._awaited.values() for end in row]
        return Reservation(
            claims=_claims(self._overlay.view, self._grants),
            start=max((end for end in ends if end != NO_LIMIT), default=now if ends else 0),
            is_open_ended=NO_LIMIT in ends,
        )


def _claims(view: ClusterView, grants: Mapping[int, list[Grant]]) -> tuple[Claim, ...]:
    claims = (
        Claim(
            node_id=node.id,
            cpu=sum(grant.usage.cpu for grant in here),
            memory_mb=sum(grant.usage.memory for grant in here),
            disk_mb=sum(grant.usage.disk for grant in here),
            devices=tuple(one for grant in here for task in grant.resources.tasks.values() for one in task.devices),
        )
        for row, here in grants.items()
        if (node := view.nodes[row]) is not None
    )
    return tuple(sorted(claims, key=lambda claim: claim.node_id))


def devices_of(alloc: Allocation) -> Iterator[AllocatedDevice]:
    """The devices that an allocation holds."""
    for task in alloc.allocated_resources.tasks.values() if alloc.allocated_resources else ():
        yield from task.devices
