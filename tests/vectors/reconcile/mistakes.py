"""Four things as Nomad does them where that is plainly wrong, put in the place of ours.

Some recorded answers show these mistakes. They count as right if orch, with the mistakes in it, gives them too: so all
else in them is compared. `tests/reconcile/test_cluster.py` shows what orch does instead.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from orch.model.allocs.alloc import LOST, UNKNOWN
from orch.reconcile import cluster, descriptions, placements, progress, surplus
from orch.reconcile.alloc_status import ClassifiedAllocs
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import Changes
from orch.reconcile.group import GroupView
from orch.reconcile.history import GroupHistory
from orch.reconcile.names import NameIndex
from orch.reconcile.rollout import Progress
from orch.reconcile.surplus import Kept, first_to_go, stop_surplus


@contextmanager
def nomads_mistakes() -> Iterator[None]:
    """Within this block, the cluster reconciler makes them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "stop_surplus", stop_highest_names)
        # A failed canary costs good copies.
        patch.setattr(surplus, "count_in_force", lambda classified, view, history, stored: history.group.count)
        patch.setattr(surplus, "FAILED", None)  # a running allocation is stopped while a failed allocation stays
        # More than the count may be replaced at once, and be waited for by a deployment (R-210/20, R-409).
        for module in (placements, progress):
            patch.setattr(module, "min", lambda number, count: number, raising=False)
        yield


def stop_highest_names(
    classified: ClassifiedAllocs,
    canaries: AllocSet,
    view: GroupView,
    history: GroupHistory,
    stored: Progress,
    *,
    into: Changes,
) -> Kept:
    """Whoever has one of the highest names goes, also where another name is there twice (R-234, R-238).

    The index forgets the names one by one, so that some stay marked as double (R-235). Where each name is there once,
    and all that have one can be stopped, there is no difference.
    """
    group, is_canarying = history.group, stored.is_canarying
    holders = classified.untainted | classified.migrating | classified.due | classified.lost
    names = NameIndex.of(view.job_id, group.name, group.count, holders)
    can_stop = holders.where(lambda alloc: not alloc.is_server_terminal) - classified.due - classified.lost
    if len(can_stop) == len(holders) == len(names.used):
        return stop_surplus(classified, canaries, view, history, stored, into=into)
    into.stop(classified.lost, because=descriptions.NODE_DOWN, client_status=LOST, followups=classified.followup_of)
    standing = classified.untainted - canaries if is_canarying else classified.untainted
    surplus = (
        len(standing.where(lambda alloc: alloc.client_status != UNKNOWN)) + len(classified.migrating) - group.count
    )
    if surplus <= 0:
        return Kept(untainted=classified.untainted, migrating=classified.migrating, due=classified.due, names=names)

    stoppable = first_to_go(standing.where(lambda alloc: not alloc.is_server_terminal))
    promoted = frozenset([canary.name for canary in canaries if not is_canarying])
    replaced = AllocSet([alloc for alloc in stoppable - canaries if alloc.name in promoted][:surplus])
    surplus -= len(replaced)
    leaving = sorted({alloc.index for alloc in classified.migrating}, reverse=True)[:surplus]
    moving = AllocSet([alloc for alloc in first_to_go(classified.migrating) if alloc.index in leaving][:surplus])
    surplus -= len(moving)
    for alloc in moving:
        names = names.free(alloc.index)
    highest = sorted(names.used, reverse=True)[:surplus]
    others = stoppable - replaced
    stopped = replaced | moving | (others.where(lambda alloc: alloc.index in highest) | others)[:surplus]
    into.stop(stopped, because=descriptions.NOT_NEEDED)
    return Kept(
        untainted=classified.untainted - stopped,
        migrating=classified.migrating - stopped,
        due=classified.due,
        names=replace(names, used=names.used.difference(highest)),
    )
