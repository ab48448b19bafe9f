"""Selects nodes for the missing allocations of service and batch jobs (R-269 to R-271)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Final, final

import numpy as np
from msgspec.structs import replace

from orch.core.scheduling.ask import Ask
from orch.core.scheduling.assignment.cards import Pin
from orch.core.scheduling.assignment.network import Draw
from orch.core.scheduling.draft import PlanDraft
from orch.core.scheduling.draw import draw_from, many_ids, ties_of
from orch.core.scheduling.explanation.metrics import Eligibility, failure, more_failures
from orch.core.scheduling.extras import add_extras
from orch.core.scheduling.feasibility.feasible import ready_nodes
from orch.core.scheduling.feasibility.volumes import volume_check
from orch.core.scheduling.in_place import grant_instead_of
from orch.core.scheduling.job_versions import Version, Versions
from orch.core.scheduling.new_allocs import OK, NewAllocs
from orch.core.scheduling.preemption.borrowed import Borrowed
from orch.core.scheduling.preemption.select import Evictions, with_their_gangs
from orch.core.scheduling.preemption.victims import MIN_PRIORITY_GAP
from orch.core.scheduling.preemption.yielding import Yielding
from orch.core.scheduling.ranking.bulk import can_choose_many, choose_many
from orch.core.scheduling.ranking.score_parts import node_scores
from orch.core.scheduling.ranking.select import Choice, Placer, Shard
from orch.core.scheduling.settings import Settings, settings_for
from orch.core.scheduling.views.arrays import Bools
from orch.core.scheduling.views.overlay import Overlay
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.waiting.quota_gate import QuotaGate
from orch.model.allocs.alloc import FAILED, Allocation, AllocMetric, NodeScore
from orch.model.allocs.reschedule import last_reschedule_failed
from orch.model.allocs.slots import slots_differ
from orch.model.jobs.job import Job, TaskGroup
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.deployment import Deployment
from orch.reconcile.admission import Admission
from orch.reconcile.changes import Placement, Replacement, Standby, Stop
from orch.reconcile.names import NameIndex
from orch.reconcile.reschedule import marked
from orch.reconcile.view import VersionKey

NO_PLACEMENT: Final = "no placement"


@dataclass(frozen=True, slots=True)
class Done:
    """One completed placement, kept so that it can be undone."""

    missing: Placement
    alloc: Allocation
    victims: tuple[Allocation, ...]
    is_replacement: bool


@final
class Placing:
    """Places the allocations of one scheduling attempt. `failed` has the metrics of the groups that did not fit."""

    def __init__(
        self,
        bundle: EvalBundle,
        job: Job,
        deployment: Deployment | None,
        draft: PlanDraft,
        eligibility: Eligibility,
        *,
        versions: Mapping[VersionKey, Job],
        now: int,
        seed: str,
        shard: Shard | None = None,
        rows: Bools | None = None,
        may_preempt: bool = True,
        pin: Pin = (),
        admissions: Mapping[str, Admission] | None = None,
        returning: frozenset[str] = frozenset(),
    ) -> None:
        """`rows` restricts the candidate nodes, and `pin` the GPUs. `returning` slots prefer their previous nodes."""
        self._only, self._may_preempt, self._pin, self._returning = rows, may_preempt, pin, returning
        self.bundle, self.job, self.deployment, self.draft = bundle, job, deployment, draft
        self.view: ClusterView = draft.overlay.view
        self.eligibility, self.versions = eligibility, versions
        self.failed: dict[str, AllocMetric] = {}
        self.missing_resources: set[str] = set()
        self.preempted: Counter[str] = Counter()
        self._draw = draw_from(seed)
        self._new = NewAllocs(bundle.eval.id, self.view, many_ids(seed), now)
        self._versions = Versions(job, deployment, admissions or {})
        self._exhausted: set[Hashable] = set()  # the `_need` of each placement that found no node
        self._full: set[Placer] = set()  # an update can fit only on the node that its predecessor leaves
        self._explained: set[Placer] = set()  # an explanation visits every node, so it is not repeated for each slot
        self.admitted: Counter[str] = Counter()
        """How many slots of each group got the current version."""
        self.failed_stable: Job | None = None
        """A stable version that found no node."""
        self._placers: dict[tuple[str, int], Placer] = {}
        self._evictions: dict[tuple[str, int], Evictions] = {}
        self._placed: set[str] = set()
        self._shard = shard
        self._quota, self._borrowed = QuotaGate(bundle, draft), Borrowed(bundle, draft)
        self._done: dict[str, list[Done]] = {}

    def place_all(
        self,
        replacements: Sequence[Replacement],
        placements: Sequence[Placement],
        names: Mapping[str, NameIndex],
        standbys: Iterable[Standby] = (),
    ) -> None:
        """Place repairs, then updates, then canaries and added slots. Unused turns go to the updates on standby."""
        self._new.names = dict(names)
        if self.job.is_gang:
            members = [(item.group, item.stop) for item in replacements] + [(item.group, None) for item in placements]
            self._quota.expect((self._placer(self.job, group).ask, leaving) for group, leaving in members)
        if self.job.version:
            self._fill([item for item in placements if self._versions.is_repair(item)])
            placements = [item for item in placements if not self._versions.is_repair(item)]
        for item in replacements:
            missing = Placement(name=item.name, group=item.group, previous=item.stop)
            self._place(missing, self._versions.current, stop=item.as_stop())
        self._fill(placements)
        for standby in standbys:
            self._use_turns(standby)
        if self.job.all_at_once:
            for name in self.failed:
                self._take_back(name)
        if not (self.failed and self.job.is_gang):
            add_extras(self.job, self._quota, into=self.draft)

    def _fill(self, placements: Sequence[Placement]) -> None:
        """Fill empty slots: with the stable version first, and otherwise in the given order."""
        ordered = sorted(placements, key=attrgetter("is_downgrade"), reverse=True)
        runs = groupby(ordered, key=lambda item: (item.group.name, self._versions.of(item), self._is_simple(item)))
        for (name, version, is_simple), items in runs:
            waiting = list(items)
            group = version.job.group(name)
            if (
                is_simple
                and group is not None
                and len(waiting) > 1
                and _need(waiting[0], version.job, group) not in self._exhausted
            ):
                waiting = self._place_many(waiting, version, group)
            for missing in waiting:
                self._place(missing, version)

    def _use_turns(self, standby: Standby) -> None:
        """Update further allocations, until as many slots have the current version as the rollout admits."""
        for update in standby.updates:
            if self.admitted[update.group.name] >= standby.turns:
                return
            successor = Placement(name=update.name, group=update.group, previous=update.stop)
            if not self._try(successor, self._versions.current, stop=update.as_stop()):
                self.draft.take_back_stop(update.stop.id)

    def failed_placers(self) -> dict[str, Placer]:
        """The selectors of the groups that found no node among all nodes of the job's current version."""
        found = ((name, self._placers.get((name, self.job.version))) for name in self.failed)
        return {
            name: placer
            for name, placer in found
            if placer is not None and self._only is None and not self._pin and self.failed_stable is None
        }

    def _take_back(self, group: str) -> None:
        """Undo all placements of a group, because `all_at_once` is set and one placement failed."""
        taken_back = self._done.pop(group, [])
        metric = self.failed[group]
        self.failed[group] = replace(metric, coalesced_failures=metric.coalesced_failures + len(taken_back))
        for done in taken_back:
            self.draft.take_back(done.alloc)
            self.draft.take_back_evictions(done.victims)
            self._give_up(done.missing, is_stopped=done.is_replacement)
        self.preempted[group] = self.admitted[group] = 0

    def _is_simple(self, missing: Placement) -> bool:
        """Whether the placement has no reschedule penalty and no sticky node."""
        previous = missing.previous
        return previous is None or not (_failed_on(previous) or self._wants_home(missing.group, previous))

    def _place_many(self, waiting: list[Placement], version: Version, group: TaskGroup) -> list[Placement]:
        """Place as many allocations as fit in one bulk selection, and return the rest."""
        placer = self._placer(version.job, group)
        if not can_choose_many(placer):
            return waiting
        placed = 0
        for picks in filter(None, self._quota.admit_many(placer.ask, len(waiting), partial(choose_many, placer))):
            items = waiting[placed : placed + len(picks)]
            placed += len(picks)
            allocs = [
                self._new.build(missing, version, group, row, grant, score)
                for missing, (row, _, grant), score in zip(items, picks, node_scores(placer, picks), strict=True)
            ]
            self._put(items, allocs, [row for row, _, _ in picks])
        return waiting[placed:]

    def _place(self, missing: Placement, version: Version, *, stop: Stop | None = None) -> None:
        """Fill one slot. An update that finds no node leaves the old allocation running."""
        previous = missing.previous
        name = missing.group.name
        is_first_failure = name not in self.failed
        if self._try(missing, version, stop=stop):
            return
        if not is_first_failure:
            ask = self._placer(version.job, version.job.group(name) or missing.group).ask
            self.failed[name] = more_failures(self.failed[name], ask.group)
        fallback = None if stop else self._versions.fallback(missing)
        if fallback is not None and self._try(missing, fallback):
            return
        if is_first_failure or stop:
            self._give_up(missing, is_stopped=stop is not None)
        elif missing.is_reschedule and previous is not None and previous.client_status == FAILED:
            self.draft.take_back_stop(previous.id)

    def _try(self, missing: Placement, version: Version, *, stop: Stop | None = None) -> bool:
        """Place one allocation of this version, or record why the version finds no node."""
        job = version.job
        group = job.group(missing.group.name) or missing.group
        leaving = stop.alloc if stop else None
        if self._exhausted and _need(missing, job, group, leaving) in self._exhausted:
            return False
        placer = self._placer(job, group)
        ask = placer.ask
        if stop is not None:
            if placer in self._full and grant_instead_of(placer, stop.alloc) is None:
                return False
            self.draft.stop(stop)
        admission = self._quota.choose(ask, leaving, partial(self._select, job, group, missing))
        choice = admission.choice
        if choice is None and (choice := self._after_yielding(ask, missing, leaving)) is None:
            if admission.searched:
                self.missing_resources.update(placer.volumes.missing(missing.name))
            if group.name not in self.failed or (leaving is None and placer not in self._explained):
                explain = partial(self._explain, placer, missing.name)
                self.failed.setdefault(group.name, self._quota.failure(ask, admission, explain))
            elif self.failed_stable is not None:
                self.eligibility.escaped = True  # the classes were judged for another version
            self._exhausted.add(_need(missing, job, group, leaving))
            if admission.searched and not admission.limits and self._frees_only_its_node(placer):
                self._full.add(placer)
            if job is not self.job:
                self.failed_stable = job
            return False
        if leaving is not None:  # the stop may have freed more than the update takes
            self._exhausted.clear()
            self._full.clear()
        score = NodeScore(scores=choice.scores, norm_score=choice.final)
        alloc = self._new.build(missing, version, group, choice.row, choice.grant, score)
        if choice.victims:
            choice = replace(choice, victims=with_their_gangs(self.view, choice.victims))
            alloc = replace(alloc, preempted_allocations=tuple(victim.id for victim in choice.victims))
            self.draft.evict(choice.victims, by=alloc.id)
            self.preempted[group.name] += len(choice.victims)
        self._put((missing,), (alloc,), (choice.row,), victims=choice.victims, is_replacement=stop is not None)
        return True

    def _after_yielding(self, ask: Ask, missing: Placement, leaving: Allocation | None) -> Choice | None:
        """For an endpoint: a node that is usable once allocations with `yield_to_endpoints` are preempted."""
        if ask.job.endpoint is None:
            return None

        def search(only: Bools | None, may_preempt: bool) -> Choice | None:
            self._evictions.clear()  # each trial changes how much other quotas have borrowed, on all nodes
            return self._select(ask.job, ask.group, missing, only, may_preempt)

        return Yielding(self.draft, self._quota, ask, leaving, search).choose()

    def _frees_only_its_node(self, placer: Placer) -> bool:
        """Whether a stop can make room for this group on no other node, and only by what the stop itself frees."""
        if placer.ask.job.endpoint is not None:
            return False
        return not placer.properties and placer.volumes.is_empty and not self._may_have_victims(placer.ask.job)

    def _give_up(self, missing: Placement, *, is_stopped: bool) -> None:
        """Undo the stop of the previous allocation; a failed allocation is marked as waiting for a node (R-219).

        A lost or migrating allocation stays stopped, with or without a replacement.
        """
        if missing.previous is not None and (is_stopped or missing.is_reschedule):
            self.draft.take_back_stop(missing.previous.id)
            if missing.is_reschedule and not last_reschedule_failed(missing.previous):
                self.draft.put(marked(missing.previous, NO_PLACEMENT))

    def _put(
        self,
        items: Sequence[Placement],
        allocs: Sequence[Allocation],
        rows: Sequence[int],
        *,
        victims: tuple[Allocation, ...] = (),
        is_replacement: bool = False,
    ) -> None:
        """Add new allocations of one group to the plan; `allocs` must not be empty."""
        self.draft.put_new(allocs, rows)
        self._placed.add(allocs[0].task_group)
        for missing in items:
            if missing.is_reschedule and missing.previous is not None:
                self.draft.note_on_stop(marked(missing.previous, OK))
        is_current = allocs[0].job_version == self.job.version
        if is_current:
            self.admitted[allocs[0].task_group] += len(allocs)
        if self.job.all_at_once and is_current:  # a version that does not fit must not undo a repair
            done = (Done(item, alloc, victims, is_replacement) for item, alloc in zip(items, allocs, strict=True))
            self._done.setdefault(items[0].group.name, []).extend(done)

    # --- nodes ---------------------------------------------------------------------------------------------

    def _placer(self, job: Job, group: TaskGroup) -> Placer:
        key = (group.name, job.version)
        placer = self._placers.get(key)
        if placer is None:
            overlay = self.draft.overlay
            placer = placer_for(overlay, self.bundle, job, group, self._draw, self._shard, self._only, self._pin)
            self._placers[key] = placer
        return placer

    def _select(
        self, job: Job, group: TaskGroup, missing: Placement, only: Bools | None, may_preempt: bool
    ) -> Choice | None:
        placer = self._placer(job, group)
        penalty = self._rows(_failed_on(missing.previous))
        home = self._home(job, group, missing.previous)
        choice = None
        if home is not None:
            choice = placer.select(alloc_name=missing.name, penalty=penalty, only=home if only is None else home & only)
        choice = choice or placer.select(alloc_name=missing.name, penalty=penalty, only=only)
        if choice is None and may_preempt and self._may_preempt and self._may_have_victims(job):
            choice = self._evictions_for(job, group).select(alloc_name=missing.name, penalty=penalty, only=only)
        return choice

    def _may_have_victims(self, job: Job) -> bool:
        has_lower = self.view.may_have_below(job.priority - MIN_PRIORITY_GAP + 1)
        return bool(self._borrowed) or (has_lower and self._settings(job).preempts)

    def _evictions_for(self, job: Job, group: TaskGroup) -> Evictions:
        key = (group.name, job.version)
        if key not in self._evictions:
            self._evictions[key] = Evictions(
                self._placer(job, group), self.draft, borrowed=self._borrowed, by_priority=self._settings(job).preempts
            )
        return self._evictions[key]

    def _settings(self, job: Job) -> Settings:
        return settings_for(job, self.view.config, self.view.pools.get(job.node_pool))

    def _rows(self, node_ids: Iterable[str]) -> Bools | None:
        rows = [self.view.rows[node_id] for node_id in node_ids if node_id in self.view.rows]
        if not rows:
            return None
        mask = np.zeros(self.view.size, np.bool_)
        mask[rows] = True
        return mask

    def can_return(self, missing: Placement) -> bool:
        """Whether the slot is a returning member of a gang, and its previous node has the capacity for the member."""
        if missing.previous is None or missing.name not in self._returning:
            return False
        return grant_instead_of(self._placer(self.job, missing.group), missing.previous) is not None

    def _wants_home(self, group: TaskGroup, previous: Allocation) -> bool:
        """Whether the slot is a returning member of a gang, or its ephemeral disk is sticky or migrates."""
        disk = group.ephemeral_disk
        return previous.name in self._returning or (disk is not None and (disk.sticky or disk.migrate))

    def _home(self, job: Job, group: TaskGroup, previous: Allocation | None) -> Bools | None:
        """The node that has the previous allocation's files, if the replacement may return there."""
        if previous is None or not self._wants_home(group, previous):
            return None
        old = self.versions.get((previous.job_version, previous.job_create_index), job)
        if (old.node_pool, old.datacenters) != (job.node_pool, job.datacenters):
            return None
        return self._rows((previous.node_id,))

    def _explain(self, placer: Placer, alloc_name: str) -> AllocMetric:
        rows = placer.candidates.nonzero()[0].tolist()
        self._explained.add(placer)
        repeated = self._settings(placer.ask.job).preempts or placer.ask.group.name in self._placed
        metric = failure(placer, rows, self.eligibility, alloc_name=alloc_name, repeated=repeated)
        job = placer.ask.job
        candidates = ready_nodes(self.view, job)
        return replace(
            metric, nodes_in_pool=candidates.count, nodes_available=candidates.by_datacenter, node_pool=job.node_pool
        )


def placer_for(
    overlay: Overlay,
    bundle: EvalBundle,
    job: Job,
    group: TaskGroup,
    draw: Draw,
    shard: Shard | None,
    rows: Bools | None = None,
    pin: Pin = (),
) -> Placer:
    """The node selector for one group of a job."""
    view, quota = overlay.view, bundle.quota
    settings = settings_for(job, view.config, view.pools.get(job.node_pool))
    return Placer(
        overlay,
        Ask(job, group, settings.oversubscribe, quota.namespaces if quota and quota.card_limit else (), pin),
        ready_nodes(view, job).rows if rows is None else rows,
        draw,
        volumes=volume_check(bundle, group),
        prefer_empty=settings.prefer_empty,
        shard=shard,
        ties=ties_of(job, group.name),
    )


def _need(missing: Placement, job: Job, group: TaskGroup, leaving: Allocation | None = None) -> Hashable:
    """Placements with equal needs fit or fail together. An update can also use what its predecessor frees."""
    slot = missing.name if slots_differ(group) else ""
    return group.name, job.version, slot, leaving and (leaving.node_id, leaving.job_version)


def _failed_on(previous: Allocation | None) -> tuple[str, ...]:
    """The nodes on which the allocation failed before; they are penalized, not excluded (R-271)."""
    if previous is None:
        return ()
    events = (previous.reschedule_tracker.events or ()) if previous.reschedule_tracker else ()
    here = (previous.node_id,) if previous.client_status == FAILED else ()
    return (*here, *(event.prev_node_id for event in events))
