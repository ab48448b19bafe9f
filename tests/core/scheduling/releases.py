"""Releases of the job `web`, of which version 0 is stable, and the plan of one attempt."""

from msgspec.structs import replace

from orch.core.scheduling.generic import attempt_generic
from orch.core.scheduling.system_jobs.system import attempt_system
from orch.model.values import DAY
from tests.core.scheduling.scenes import job, scene, sized
from tests.support.broker_cluster import make_alloc
from tests.support.given_state import deployment


def release(number, cpu=500, count=1, *, kind="service", parallel=1, canary=0, **group):
    own = sized(cpu, count, **{"Update": {"MaxParallel": parallel, "Canary": canary}, **group})
    return job(own, kind=kind).changed(version=number, stable=not number, job_modify_index=100 + number)


def running(slot, node_id="n1", **fields):
    alloc = make_alloc(str(slot), node_id, **{"cpu": 500, "client_status": "running", **fields})
    return replace(alloc, id=f"{slot}@{node_id}")


def attempted(*rows, **fields):
    bundle, view = scene(*rows, **fields)
    return (attempt_system if bundle.job.type in ("system", "sysbatch") else attempt_generic)(
        bundle, view, now=DAY, seed="s"
    )


def new_allocs(attempt):
    return [
        alloc for allocs in attempt.plan.node_allocation.values() for alloc in allocs if alloc.id in attempt.new_ids
    ]


def changes(attempt):
    """The stops, and the placements with their versions."""
    stops = sorted(alloc.id for allocs in attempt.plan.node_update.values() for alloc in allocs)
    return stops, sorted(f"{alloc.name[-2]}@{alloc.node_id} v{alloc.job_version}" for alloc in new_allocs(attempt))


def rolling(status="running", **group):
    return deployment(status, job_version=1, create_index=5, groups={"g": {"desired_total": 2, **group}})


def system(number, cpu=500, *, rack="", **settings):
    constraints = [{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": rack}] if rack else []
    return release(number, cpu, kind="system", Constraints=constraints, **settings)
