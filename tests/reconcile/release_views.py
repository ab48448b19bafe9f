"""One pass over a group with several releases. Version 0 is the stable release."""

from msgspec.structs import replace

from orch.model.jobs.releases import releases_of
from orch.reconcile import reconcile_cluster
from orch.reconcile.continuation import continued
from orch.reconcile.view import versions_by_key
from tests.reconcile.service_views import make_view, needing
from tests.support.given_state import group, version

ENDPOINT = {"Orch": {"Endpoint": {"MinReplicas": 0, "MaxReplicas": 9}}}
AT_ONCE = {"Unlimited": True, "DelayFunction": "constant"}


def job(number, count, code=None, *, canary=0, auto_promote=True, blocks=None, **fields):
    update = {"MaxParallel": 2, "Canary": canary, "AutoPromote": auto_promote}
    code = code or ("new" if number else "old")
    own = group(count=count, code=code, Update=update, ReschedulePolicy=AT_ONCE, **blocks or {})
    return version(number, own, stable=not number, CreateIndex=10, JobModifyIndex=100 + number, **fields)


def reconciled(jobs, allocs, deployment=None, *, in_place=False, **fields):
    releases = releases_of(jobs[-1], jobs)
    view = make_view(allocs, version=jobs[-1].version, deployment=continued(deployment, releases, allocs), **fields)
    if in_place:
        view = replace(
            view, updates=needing(in_place=[alloc for alloc in allocs if alloc.id in view.updates.destructive])
        )
    return reconcile_cluster(replace(view, job=jobs[-1], versions=versions_by_key(jobs), releases=releases))


def decisions(result):
    """One word for each placement, stop and replacement, with its slot."""

    def kind(place):
        return "canary" if place.is_canary else "stable" if place.is_downgrade else "new"

    return sorted(
        [
            *(f"{kind(place)} {place.name[-2]}" for place in result.places),
            *(f"stop {stop.alloc.name[-2]}" for stop in result.stops),
            *(f"update {update.stop.name[-2]}" for update in result.destructive_updates),
        ]
    )
