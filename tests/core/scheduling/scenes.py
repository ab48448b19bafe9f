"""One evaluation of the job `web`, on a state that is given as rows."""

from msgspec.structs import replace

from orch.core.scheduling.evaluate import Evaluator
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.workloads.bundles import eval_bundle
from orch.model.command import SchedulerConfigUpdate
from orch.model.scheduling.evaluation import PreemptionConfig, SchedulerConfig
from orch.model.tenants.quota import QuotaLimit, QuotaResources, QuotaSpec
from orch.model.tenants.security import Namespace
from tests.support.broker_cluster import make_eval
from tests.support.given_state import after, group, store_of, version
from tests.support.virtual_cluster import machine


def node(number, status="ready", **fields):
    """The node `n1`, `n2` and so on, by default with 1000 MHz."""
    return replace(machine(number, **fields), id=f"n{number}", status=status, scheduling_eligibility="eligible")


def sized(cpu=500, count=1, **fields):
    return group("g", count, task={"Resources": {"CPU": cpu, "MemoryMB": 10}}, **fields)


def job(*groups, **fields):
    """By default the service `web`, with one allocation of 500 MHz."""
    return version(0, *(groups or [sized()]), Datacenters=["dc1"], **fields)


def quota_of(cpu, *, borrow=False):
    """The rows that limit the default namespace."""
    limit = QuotaLimit(region_limit=QuotaResources(cpu=cpu), borrow=borrow)
    return QuotaSpec(name="q", limits=(limit,)), Namespace(name="default", quota="q")


def scene(*rows, preempts=False, namespace="default", **fields):
    """The bundle, with these `fields`, and the view."""
    config = PreemptionConfig(**{f"{kind}_scheduler_enabled": preempts for kind in ("service", "batch", "system")})
    store, view = store_of(*rows), ClusterView()
    state = after(store, SchedulerConfigUpdate(config=SchedulerConfig(preemption_config=config)))
    view.apply(store.view_delta(0))
    evaluation = make_eval("e", namespace=namespace, type=state.job(namespace, "web").type, triggered_by="job-register")
    return replace(eval_bundle(state, evaluation), **fields), view


def first_request(bundle, view, now=1):
    """A plan, or the blocked evaluation of a job that places nothing."""
    return Evaluator(bundle, view, now=now, seed="s").begin()
