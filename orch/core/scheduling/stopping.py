"""The evaluation that ends the wait for a stopped single copy on an unreachable node (R-142, R-144)."""

from __future__ import annotations

from orch.core.scheduling.draft import PlanDraft
from orch.model.scheduling.evaluation import NODE_UPDATE, PENDING, Evaluation
from orch.reconcile.stopped import hold_end
from orch.reconcile.view import ClusterReconcileInput, new_id


def hold_timeouts(facts: ClusterReconcileInput, draft: PlanDraft) -> tuple[Evaluation, ...]:
    """The delayed evaluation, if any is needed, that ends the next hold. Only the draft shows which stops are made."""
    ends = [hold_end(draft.after_stop(alloc), facts) for alloc in facts.allocs if alloc.node_id in facts.tainted]
    if not any(ends):
        return ()
    current = facts.eval
    timeout = Evaluation(
        id=new_id(facts.seed, "hold"),
        namespace=current.namespace,
        priority=current.priority,
        type=current.type,
        triggered_by=NODE_UPDATE,
        job_id=current.job_id,
        status=PENDING,
        wait_until=min(filter(None, ends)),
    )
    return (timeout,)
