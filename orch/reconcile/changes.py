"""A reconciler's result, and the ledger in which its steps record their changes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Final, final

from msgspec.structs import replace

from orch.model.allocs.alloc import LOST, Allocation
from orch.model.jobs.job import TaskGroup
from orch.model.record import Record
from orch.model.scheduling.deployment import Deployment, DeploymentStatusUpdate
from orch.model.scheduling.evaluation import DesiredUpdates, Evaluation
from orch.model.values import FrozenMap
from orch.reconcile.admission import Admission
from orch.reconcile.allocs import NOTHING, AllocSet
from orch.reconcile.names import NameIndex

NO_FOLLOWUPS: Final[Mapping[str, str]] = FrozenMap()


class Placement(Record, gc=False):
    """A new allocation to place. `previous` is the allocation that it replaces.

    `is_downgrade`: the rollout has not admitted the slot, so the allocation runs the group's stable version.
    `node_id`: a system job's allocation is for exactly this node.
    """

    name: str
    group: TaskGroup
    previous: Allocation | None = None
    is_canary: bool = False
    is_reschedule: bool = False
    is_lost: bool = False
    is_downgrade: bool = False
    node_id: str = ""
    counted_as: str = "place"
    """The field of `DesiredUpdates` that counts this change, if any."""


class Replacement(Record, gc=False):
    """A destructive update: stop an allocation if its successor, which gets `name`, finds a node.

    `is_canary`: in a system job, the new allocation is a canary until the deployment is promoted.
    """

    name: str
    group: TaskGroup
    stop: Allocation
    because: str
    is_canary: bool = False

    def as_stop(self) -> Stop:
        """The half of the update that ends the old allocation."""
        return Stop(alloc=self.stop, because=self.because)


class Standby(Record):
    """Destructive updates that are made only if earlier placements of the group find no node.

    The scheduler tries the `updates` in order, until `turns` slots of the group have got the current version.
    """

    updates: tuple[Replacement, ...] = ()
    turns: int = 0


NO_STANDBY: Final = Standby()


class Stop(Record, gc=False):
    """An allocation to stop. `client_status` is set when its node can no longer report the status (lost, failed)."""

    alloc: Allocation
    because: str
    client_status: str = ""
    followup_eval_id: str = ""
    counted_as: str = "stop"


class Reason(Record):
    """A readable explanation of the decision about one allocation."""

    alloc_id: str
    group: str
    rule: str
    decisions: tuple[str, ...] = ()


class GroupResult(Record):
    """The changes that one task group needs.

    `already_stopped` and the reschedule numbers count allocations that need no change of their own. `dropped` has the
    placements beyond the group's count, which are not made. `lost` ends the wait for allocations that an earlier pass
    has stopped, and is not counted.
    """

    places: tuple[Placement, ...]
    destructive_updates: tuple[Replacement, ...]
    in_place_updates: AllocSet
    stops: tuple[Stop, ...]
    attribute_updates: AllocSet
    disconnect_updates: AllocSet
    reconnect_updates: AllocSet
    followup_evals: tuple[Evaluation, ...]
    ignores: tuple[Allocation, ...]
    already_stopped: int
    reschedule_now: int
    reschedule_later: int
    dropped: tuple[Placement, ...]
    decisions: Mapping[str, tuple[str, ...]]
    standby: Standby = NO_STANDBY
    lost: tuple[Stop, ...] = ()

    @property
    def desired_updates(self) -> DesiredUpdates:
        """The counts of these changes (R-204, R-322), before any node is chosen. `counts.py` has those of the plan.

        Nomad's recorded counts have one exception: when placements were dropped, all that remain count as `place`, and
        `canary` still counts every canary that the group wants.
        """
        places, stops = [one.counted_as for one in self.places], [one.counted_as for one in self.stops]
        return DesiredUpdates(
            place=len(places) if self.dropped else places.count("place"),
            canary=places.count("canary") + sum(one.counted_as == "canary" for one in self.dropped),
            stop=stops.count("stop") + self.already_stopped,
            migrate=stops.count("migrate"),
            ignore=len(self.ignores) + len(self.standby.updates),
            destructive_update=len(self.destructive_updates),
            in_place_update=len(self.in_place_updates),
            disconnect=len(self.disconnect_updates),
            reconnect=len(self.reconnect_updates),
            reschedule_now=self.reschedule_now,
            reschedule_later=self.reschedule_later,
        )


class ReconcileResult(Record):
    """The changes that a job needs now: those of its `groups`, and those of its deployment.

    `deployment` is stored with the plan (new, or sent in full). `current_deployment` is the deployment of new
    allocations in this pass. `followup_evals` are created before the plan is submitted.
    """

    groups: Mapping[str, GroupResult] = {}
    deployment: Deployment | None = None
    current_deployment: Deployment | None = None
    deployment_updates: tuple[DeploymentStatusUpdate, ...] = ()
    places: tuple[Placement, ...] = ()
    destructive_updates: tuple[Replacement, ...] = ()
    in_place_updates: AllocSet = NOTHING
    lost: tuple[Stop, ...] = ()
    stops: tuple[Stop, ...] = ()
    attribute_updates: AllocSet = NOTHING
    disconnect_updates: AllocSet = NOTHING
    reconnect_updates: AllocSet = NOTHING
    followup_evals: Mapping[str, tuple[Evaluation, ...]] = {}
    name_indexes: Mapping[str, NameIndex] = {}
    admissions: Mapping[str, Admission] = {}
    reasons: tuple[Reason, ...] = ()

    @property
    def desired_updates(self) -> Mapping[str, DesiredUpdates]:
        """The counts of each group."""
        return {name: group.desired_updates for name, group in self.groups.items()}

    @property
    def ignores(self) -> AllocSet:
        """The allocations that stay unchanged."""
        return AllocSet(chain.from_iterable([group.ignores for group in self.groups.values()]))


def merged(groups: Mapping[str, GroupResult]) -> ReconcileResult:
    """The changes of all groups, in the order given, as the changes of the job."""
    results = groups.values()
    in_place = attributes = disconnecting = reconnecting = NOTHING
    for result in results:
        in_place = in_place.joined(result.in_place_updates)
        attributes = attributes.joined(result.attribute_updates)
        disconnecting = disconnecting.joined(result.disconnect_updates)
        reconnecting = reconnecting.joined(result.reconnect_updates)
    return ReconcileResult(
        groups=groups,
        places=tuple(chain.from_iterable([result.places for result in results])),
        destructive_updates=tuple(chain.from_iterable([result.destructive_updates for result in results])),
        in_place_updates=in_place,
        lost=tuple(chain.from_iterable([result.lost for result in results])),
        stops=tuple(chain.from_iterable([result.stops for result in results])),
        attribute_updates=attributes,
        disconnect_updates=disconnecting,
        reconnect_updates=reconnecting,
        followup_evals={name: result.followup_evals for name, result in groups.items()},
    )


@final
class Changes:
    """The ledger of one group. Its methods only write, and no step can read it back.

    The method called decides how a change is counted. With `explain`, the ledger also records an explanation for each
    allocation; otherwise explanations cost nothing.
    """

    def __init__(self, *, explain: bool = False) -> None:
        self._places: list[Placement] = []
        self._dropped: list[Placement] = []
        self._replacements: list[Replacement] = []
        self._stops: list[Stop] = []
        self._lost: list[Stop] = []
        self._standby = NO_STANDBY
        self._followups: list[Evaluation] = []
        self._updates: dict[str, AllocSet] = {}
        self._ignores: list[Allocation] = []
        self._already_stopped = self._reschedule_now = self._reschedule_later = 0
        self._decisions: dict[str, list[str]] | None = {} if explain else None

    def ignore(self, allocs: Sequence[Allocation], *, because: str) -> None:
        """Leave the allocations unchanged."""
        self._ignores.extend(allocs)
        self._explain(allocs, f"left alone: {because}")

    def stop(
        self,
        allocs: Sequence[Allocation],
        *,
        because: str,
        client_status: str = "",
        followups: Mapping[str, str] = NO_FOLLOWUPS,
    ) -> None:
        """Stop the allocations. `followups` names each allocation's follow-up evaluation."""
        self._stop(allocs, because, "stop", client_status, followups)

    def count_stopped(self, number: int) -> None:
        """Count already terminal allocations as stopped."""
        self._already_stopped += number

    def give_up(self, allocs: Sequence[Allocation], *, because: str, client_status: str = "") -> None:
        """Stop canaries whose node is lost or draining, or lost allocations of a system job.

        They are not counted: the canaries' replacements count as canaries, and a system job counts no lost node.
        """
        self._stop(allocs, because, "", client_status)

    def mark_lost(self, allocs: Sequence[Allocation], *, because: str) -> None:
        """Stop waiting for the exit of allocations that are already stopped."""
        self._lost += [Stop(alloc=alloc, because=because, client_status=LOST, counted_as="") for alloc in allocs]
        self._explain(allocs, f"marked lost: {because}")

    def place(self, placements: Sequence[Placement]) -> None:
        """Record placements for missing allocations."""
        self._places.extend(placements)

    def place_canaries(self, placements: Sequence[Placement]) -> None:
        """Place canaries."""
        self._places += [replace(one, counted_as="canary") for one in placements]

    def migrate(self, allocs: Sequence[Allocation], replacements: Sequence[Placement], *, because: str) -> None:
        """Stop the allocations, and place their replacements elsewhere."""
        self._stop(allocs, because, "migrate")
        self._places += [replace(one, counted_as="") for one in replacements]

    def limit_placements(self, limit: int) -> None:
        """Make the first `limit` placements, and drop the others."""
        self._dropped += self._places[limit:]
        del self._places[limit:]
        self._explain((place.previous for place in self._places if place.previous is not None), "placed again")

    def replace(self, replacements: Sequence[Replacement]) -> None:
        """Stop the allocations, and place the new version in their stead."""
        self._replacements.extend(replacements)
        for replacement in replacements if self._decisions is not None else ():
            self._explain((replacement.stop,), f"replaced: {replacement.because}")

    def stand_by(self, standby: Standby) -> None:
        """Replace the allocations only in the turns of placements that find no node."""
        self._standby = standby
        waiting = (update.stop for update in standby.updates)
        self._explain(waiting, "on standby: its update waits for max_parallel, or takes a turn that is left unused")

    def update_in_place(self, updated: AllocSet) -> None:
        """Update the allocations to the new version in place."""
        self._update("in_place_update", updated)
        self._explain(updated, "updated in place")

    def mark_unknown(self, updated: AllocSet) -> None:
        """Set the allocations' status to unknown."""
        self._update("disconnect", updated)
        self._explain(updated, "marked unknown")

    def mark_returned(self, updated: AllocSet) -> None:
        """Record that the allocations have reconnected."""
        self._update("reconnect", updated)
        self._explain(updated, "marked as returned")

    def annotate(self, updated: AllocSet) -> None:
        """Record the allocations' follow-up evaluations."""
        self._update("attribute", updated)
        self._explain(updated, "re-evaluated when its follow-up evaluation is due")

    def follow_up(self, evals: Iterable[Evaluation]) -> None:
        """Re-evaluate the job at these evaluations' times."""
        self._followups.extend(evals)

    def count_reschedules(self, *, now: int = 0, later: int = 0) -> None:
        """Count failed allocations that are rescheduled now, and those that wait for the reschedule delay."""
        self._reschedule_now += now
        self._reschedule_later += later

    def carry_over(self, earlier: GroupResult, *, stops: Sequence[Stop]) -> None:
        """Keep the changes of an earlier result that place nothing, and of its stops only `stops`.

        No turn is left unused where placements wait, so the updates on standby are left alone.
        """
        self._stops.extend(stops)
        self._lost.extend(earlier.lost)
        self._ignores.extend(earlier.ignores)
        self._ignores.extend(update.stop for update in earlier.standby.updates)
        self.update_in_place(earlier.in_place_updates)
        self.annotate(earlier.attribute_updates)
        self.mark_unknown(earlier.disconnect_updates)
        self.mark_returned(earlier.reconnect_updates)
        self.follow_up(earlier.followup_evals)
        self.count_stopped(earlier.already_stopped)
        self.count_reschedules(now=earlier.reschedule_now, later=earlier.reschedule_later)

    def freeze(self) -> GroupResult:
        """Exactly what the steps have written."""
        return GroupResult(
            places=tuple(self._places),
            destructive_updates=tuple(self._replacements),
            in_place_updates=self._updates.get("in_place_update", NOTHING),
            stops=tuple(self._stops),
            attribute_updates=self._updates.get("attribute", NOTHING),
            disconnect_updates=self._updates.get("disconnect", NOTHING),
            reconnect_updates=self._updates.get("reconnect", NOTHING),
            followup_evals=tuple(self._followups),
            ignores=tuple(self._ignores),
            already_stopped=self._already_stopped,
            reschedule_now=self._reschedule_now,
            reschedule_later=self._reschedule_later,
            standby=self._standby,
            lost=tuple(self._lost),
            dropped=tuple(self._dropped),
            decisions={alloc_id: tuple(said) for alloc_id, said in (self._decisions or {}).items()},
        )

    def _update(self, what: str, updated: AllocSet) -> None:
        self._updates[what] = self._updates[what] | updated if what in self._updates else updated

    def _stop(
        self,
        allocs: Sequence[Allocation],
        because: str,
        counted_as: str,
        client_status: str = "",
        followups: Mapping[str, str] = NO_FOLLOWUPS,
    ) -> None:
        self._stops += [
            Stop(
                alloc=alloc,
                because=because,
                client_status=client_status,
                followup_eval_id=followups.get(alloc.id, ""),
                counted_as=counted_as,
            )
            for alloc in allocs
        ]
        self._explain(allocs, f"stop: {because}")

    def _explain(self, allocs: Iterable[Allocation], decision: str) -> None:
        if self._decisions is not None:
            for alloc in allocs:
                self._decisions.setdefault(alloc.id, []).append(decision)
