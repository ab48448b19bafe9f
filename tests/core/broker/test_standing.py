"""Which jobs go first as running services, and whose reservation a dry run respects."""

from orch.core.broker.order import is_running_service, with_stored_terms
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.waiting import Claim, Reservation, Waiting
from tests.support.broker_cluster import make_alloc, make_eval, make_job
from tests.support.cases import cases
from tests.support.given_state import state_of


@cases(
    "fields, alloc, is_running",
    placed_service=({}, {}, True),
    batch_job=({"Type": "batch"}, {}, False),
    service_with_a_placed_namesake=({}, {"namespace": "default"}, False),
    service_with_a_purged_namesake=({"CreateIndex": 7}, {}, False),
    endpoint_that_was_never_placed=({"Orch": {"Endpoint": {}}}, {"job_id": "other"}, True),
)
def test_a_running_service_is_a(fields, alloc, is_running):
    job = make_job(Namespace="team", **fields)
    assert is_running_service(state_of(job, make_alloc("a", "n1", **{"namespace": "team", **alloc})), job) == is_running


@cases("namespace, is_behind", head_itself=("default", False), its_namesake=("team", True))
def test_a_dry_run_respects_a_reservation_for_the(namespace, is_behind):
    head, reservation = make_job(Type="batch", Status="pending"), Reservation(claims=(Claim(node_id="n1", cpu=1),))
    state = state_of(head, make_eval("e", type="batch", status="blocked", waiting=Waiting(reservation=reservation)))
    bundle = EvalBundle(eval=make_eval("dry", namespace=namespace), job=head.changed(namespace=namespace))
    assert with_stored_terms(state, bundle).terms.ahead == (reservation,) * is_behind
