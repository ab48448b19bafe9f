"""A candidate region's side of overflow: report capacity, and accept or decline an offer.

The response to an offer is committed before it is sent, also when it is a rejection. A delayed copy of a declined offer
is therefore declined again, although the home region has since given the job to another region.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.core.operations import dry_run
from orch.core.operations.context import Context
from orch.core.operations.jobs import RegisterJob, accept, with_user
from orch.core.operations.multiregion import documents
from orch.core.operations.multiregion.messages import Outcome, handles
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.apply.multiregion import offer_of
from orch.core.state.snapshot import Snapshot
from orch.model.errors import Conflict, UserError
from orch.model.jobs.job import DEAD, Job
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import Message, Offer, OfferUpsert, Report
from orch.model.scheduling.bundle import EvalBundle

PROBE: Final = "overflow.probe"
"""Not an operation: the leader responds with `measure`, which needs a scheduler's view of the cluster."""
OFFER: Final = "overflow.offer"
"""The leader first calls `measure`, and passes the result in `message.report`."""
REVOKE: Final = "overflow.revoke"
POLL: Final = "overflow.poll"

ACCEPTED: Final = "accepted"
DECLINED: Final = "declined"
GONE: Final = "gone"

NO_FIT, PARTIAL_FIT, FULL_FIT, PRESENT = range(4)
"""How well a job fits. Partial: some allocations, or only with preemption. Present: the region has the job already."""


def measure_begin(snapshot: Snapshot, message: Message, context: Context) -> Report | EvalBundle:
    """The job's fit, or the input of the dry run that `measure` needs to find the fit."""
    try:
        job = _job_of(documents.authorized_request(snapshot, message, context), snapshot, context)
        if _is_present(snapshot, job, message, context):
            return Report(fit=PRESENT)
    except UserError as error:
        return Report(fit=NO_FIT, description=str(error))
    return Report(fit=NO_FIT) if message.need == PRESENT else dry_run.prepare_run(snapshot, job, context)


def measure(bundle: EvalBundle, view: ClusterView, *, now: int) -> Report:
    """The job's fit, by a dry run of the scheduler."""
    evaluation = dry_run.run(bundle, view, None, now=now).evaluation
    annotations = evaluation.plan_annotations
    if not evaluation.failed_tg_allocs:
        if annotations is not None and annotations.preempted_allocs:
            return Report(fit=PARTIAL_FIT, description="capacity only by preemption")
        return Report(fit=FULL_FIT)
    wanted = 0 if annotations is None else sum(one.place for one in annotations.desired_tg_updates.values())
    if wanted > sum((evaluation.queued_allocations or {}).values()):
        return Report(fit=PARTIAL_FIT, description="capacity for some allocations")
    metrics = evaluation.failed_tg_allocs.values()
    exhausted = sorted({name for one in metrics for name in (*one.dimension_exhausted, *one.quota_exhausted)})
    return Report(fit=NO_FIT, description=f"exhausted: {', '.join(exhausted)}" if exhausted else "no feasible node")


def _job_of(request: RegisterJob, snapshot: Snapshot, context: Context) -> Job:
    """The job as this region would store it. Raises: UserError."""
    job = accept(request.job, snapshot, context).job
    return with_user(snapshot, job, request.submitter, is_manager=request.is_manager)


def _is_present(snapshot: Snapshot, job: Job, message: Message, context: Context) -> bool:
    """Whether the job is running here, or has finished here unchanged. Raises: Conflict for an unrelated job."""
    existing = snapshot.job(job.namespace, job.id)
    if existing is None:
        return False
    if existing.status == DEAD:
        return existing.asks_same(job)
    if not _is_from_origin(existing, message, context):
        raise Conflict(f'another job with the ID "{job.id}" is running')
    return True


def _is_from_origin(job: Job, message: Message, context: Context) -> bool:
    return message.origin == context.settings.region or (job.orch is not None and bool(job.orch.regions))


def _fence(known: Offer | None, message: Message, context: Context) -> Offer:
    return Offer(
        namespace=message.namespace,
        job_id=message.job_id,
        stamp=message.stamp,
        modify_index=0 if known is None else known.modify_index,
        modify_time=context.now,
    )


def _repeat(snapshot: Snapshot, known: Offer, message: Message) -> Outcome:
    if known.stamp > message.stamp:
        return Outcome(Report(state=states.SUPERSEDED))
    job = snapshot.job(known.namespace, known.job_id)
    return Outcome(
        Report(
            state=ACCEPTED if known.is_accepted else DECLINED,
            description=known.description,
            eval_id=known.eval_id,
            job_modify_index=0 if job is None else job.job_modify_index,
        )
    )


@handles(OFFER)
def offer(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Register the job if it fits as well as the offer demands."""
    known = offer_of(snapshot, message.namespace, message.job_id, message.origin)
    if known is not None and known.stamp >= message.stamp:
        return _repeat(snapshot, known, message)
    record = _fence(known, message, context)
    existing = snapshot.job(message.namespace, message.job_id)
    is_live = existing is not None and existing.status != DEAD and _is_from_origin(existing, message, context)
    try:
        request = documents.authorized_request(snapshot, message, context)
        is_present = _is_present(snapshot, _job_of(request, snapshot, context), message, context)
        if not is_present and min(message.report.fit, FULL_FIT) < message.need:
            raise Conflict(message.report.description or "the job is not running there")
        decision = request.decide(snapshot, context)
    except UserError as error:
        # If an earlier version is running here, this region stays the holder although it rejects the update.
        rejection = replace(record, description=str(error), is_accepted=is_live)
        report = Report(state=ACCEPTED if is_live else DECLINED, description=str(error))
        return Outcome(report, (OfferUpsert(record=rejection),))
    response = decision.respond(0)  # `JobModifyIndex` is then 0 if the decision writes the job
    accepted = OfferUpsert(record=replace(record, is_accepted=True, eval_id=response["EvalID"]))
    report = Report(state=ACCEPTED, eval_id=response["EvalID"], job_modify_index=response["JobModifyIndex"])
    return Outcome(report, (accepted, *decision.commands), is_job_written=not response["JobModifyIndex"])


@handles(REVOKE)
def revoke(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Fence off all earlier offers, and stop the job if one of them was accepted."""
    known = offer_of(snapshot, message.namespace, message.job_id, message.origin)
    if known is not None and known.stamp >= message.stamp:
        return _repeat(snapshot, known, message)
    record = replace(_fence(known, message, context), is_accepted=True)
    job = snapshot.job(message.namespace, message.job_id)
    if job is None or message.stop is None or not _is_from_origin(job, message, context):
        return Outcome(Report(state=ACCEPTED), (OfferUpsert(record=record),))
    try:
        commands, eval_id = documents.stopping(snapshot, message, message.stop, context)
    except UserError as error:
        rejection = replace(record, is_accepted=False, description=str(error))
        return Outcome(Report(state=DECLINED, description=str(error)), (OfferUpsert(record=rejection),))
    record = replace(record, eval_id=eval_id)
    return Outcome(Report(state=ACCEPTED, eval_id=record.eval_id), (OfferUpsert(record=record), *commands))


@handles(POLL)
def poll(snapshot: Snapshot, message: Message, context: Context) -> Outcome:
    """Report the job's status. The poll shows that the home region has stored the response to its offer."""
    known = offer_of(snapshot, message.namespace, message.job_id, message.origin)
    job = snapshot.job(message.namespace, message.job_id)
    if job is None:
        report = Report(state=GONE)
    else:
        report = Report(job_status=job.status, state=states.STOPPED if job.stop else "")
    is_current = known is not None and known.stamp >= message.stamp
    if known is not None and is_current and (known.stamp > message.stamp or (known.is_acknowledged and job)):
        return Outcome(report)
    # The write also proves that this server is still the leader, so `GONE` is never a stale read.
    record = known if known is not None and is_current else _fence(known, message, context)
    return Outcome(report, (OfferUpsert(record=replace(record, is_acknowledged=True, modify_time=context.now)),))
