"""The state and the cause that a webhook gets with an event."""

from __future__ import annotations

from orch.common.integrations.webhooks import Shown
from orch.core.job_state.condition import cause_of
from orch.core.job_state.holders import Holders
from orch.core.state.rows.steps import Steps
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.state import State
from orch.model.jobs.webhook import EVENTS, Notification
from orch.server.api.summaries.jobs import job_condition


def shown_with(notice: Notification, state: Snapshot, now: int) -> Steps[Shown | None]:
    """The end of a job is stored with its event. Any other state is the present one; None if the job is gone."""
    if notice.event == "complete":
        return Shown(State.SUCCEEDED)
    if notice.event == "failed":
        return Shown(State.FAILED, notice.cause or notice.message)  # feature level 6 stores no cause
    job = state.job(notice.namespace, notice.job_id)
    if job is None or notice.event not in EVENTS:
        return None
    found = yield from job_condition(state, job, now)
    return Shown(found.state, cause_of(state, found, now, holders=Holders(state, is_own_namespace_only=True)))
