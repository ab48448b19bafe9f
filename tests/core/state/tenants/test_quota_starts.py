"""A replica starts on the quota of its victims only after their exit."""

from orch.model.command import JobDeregister
from orch.model.tenants.quota import QuotaLimit, QuotaResources, QuotaSpec
from orch.model.tenants.security import Namespace
from tests.support.broker_cluster import make_alloc, make_node
from tests.support.cases import cases
from tests.support.given_state import after, endpoint, state_of, store_of, version


def victim(**fields):
    return make_alloc("v", "n1", **{"job_id": "run", "desired_status": "evict", "client_status": "running", **fields})


OTHER_WORK = make_alloc("o", "n1", job_id="other")


@cases(
    "job, rows, limit, waits",
    victim_still_saves=(endpoint(), [victim()], 199, True),
    quota_holds_both=(endpoint(), [victim()], 200, False),
    victim_has_exited=(endpoint(), [victim(client_status="complete"), OTHER_WORK], 199, False),
    only_its_sibling_still_saves=(
        endpoint(),
        [victim(client_status="complete"), make_alloc("s", "n1", job_id="run", desired_status="evict")],
        *(199, False),
    ),
    victim_was_collected=(endpoint(), [OTHER_WORK], 199, False),
    victim_is_on_a_lost_node=(
        endpoint(),
        [make_node("n2", status="down"), make_alloc("v", "n2", job_id="run", desired_status="evict"), OTHER_WORK],
        *(199, False),
    ),
    service=(version(0), [victim()], 199, False),
)
def test_start_of_a_replica_with(job, rows, limit, waits):
    quota = QuotaSpec(name="q", limits=(QuotaLimit(region_limit=QuotaResources(cpu=limit)),))
    replica = make_alloc("r", "n1", awaits_quota=True, preempted_allocations=("v",))
    state = state_of(job, quota, Namespace(name="default", quota="q"), make_node("n1"), replica, *rows)
    assert state.alloc("r").awaits_quota == waits


def test_a_replica_also_waits_for_a_victim_whose_job_is_purged():
    quota = QuotaSpec(name="q", limits=(QuotaLimit(region_limit=QuotaResources(cpu=199)),))
    replica = make_alloc("r", "n1", awaits_quota=True, preempted_allocations=("collected", "v"))
    rows = endpoint(), version(0, job_id="run"), quota, Namespace(name="default", quota="q"), make_node("n1")
    purge = JobDeregister(namespace="default", job_id="run", purge=True, awaits_nodes=True)
    state = after(store_of(*rows, replica, victim()), purge)
    assert state.alloc("v") is None and state.alloc("r").awaits_quota
