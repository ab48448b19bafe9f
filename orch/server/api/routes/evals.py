"""The evaluation routes: list, read and delete."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from functools import partial
from typing import Any

from orch.core.operations.dry_run import with_queue
from orch.core.operations.evals import DeleteEvals
from orch.core.operations.replies import ASKED
from orch.core.scheduling.evaluate import TRIES
from orch.core.scheduling.explanation.explain import SHOWN_CANDIDATES
from orch.core.scheduling.explanation.report import PlacementReport, report_placement
from orch.core.state.rows.prefixes import find_by_prefix
from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.bundles import eval_bundle
from orch.model import responses
from orch.model.errors import BadRequest, NotFound
from orch.model.record import Record
from orch.model.responses.write_responses import EvalDeleteResponse
from orch.model.scheduling.evaluation import Evaluation
from orch.model.work import WorkClass
from orch.server.api.encoding.large import Deferred, unless_large
from orch.server.api.encoding.stubs import alloc_stub, eval_stub
from orch.server.api.encoding.wire import full, full_unless_large
from orch.server.api.filtering.evaluate import Filter, compile_filter
from orch.server.api.http.dry_views import catch_up, dry_view, read_queue
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.pagination import BY_AGE, Page, every, page
from orch.server.api.http.permissions import MANAGEMENT, READ_JOB, of_eval
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import PAGED, Found, ask, call, read
from orch.server.api.routes.allocs import check_id
from orch.server.api.summaries.job_index import EVALS, job_indexes, jobs_with_newest
from orch.server.server import Server


@read("/v1/evaluations", needs=READ_JOB, gives=list[responses.Evaluation], params={"job": str, "status": str, **PAGED})
def list_evals(state: Snapshot, query: Query) -> Found:
    """Evaluations of a namespace."""
    job_id, status = query.text("job"), query.text("status")
    if query.text("filter") and (job_id or status):
        raise BadRequest("use either filter or the parameters job and status, not both")
    is_narrowed = any(map(query.text, ("job", "prefix", "filter", "next_token")))
    if query.text("reverse") == "true" and not is_narrowed and query.per_page > 0:
        return Found(lambda: _newest_page(state, query), state.table_index("evals"))
    found = (one for one in _evals(state, query) if job_id in ("", one.job_id) and status in ("", one.status))
    return Found(lambda: page(found, query, BY_AGE, full_unless_large), state.table_index("evals"))


def _newest_page(state: Snapshot, query: Query) -> Steps[Page]:
    """The first page in reverse order, as the web UI asks for it, without a visit to every finished job."""
    status = query.text("status")
    indexes = yield from job_indexes(state, query.namespaces, time.time_ns())
    needed = query.per_page + 1  # the evaluation after the page becomes the token of the next page
    candidates: list[Evaluation] = []
    for jobs in batches(jobs_with_newest(indexes, EVALS, status, needed)):
        candidates += [evaluation for job in jobs for evaluation in state.evals_by_job(*job)]
        yield
    return page(candidates, query, BY_AGE, full_unless_large, among=lambda one: status in ("", one.status))


def _evals(state: Snapshot, query: Query) -> Iterable[Evaluation]:
    prefix, namespace = query.text("prefix"), query.namespaces
    found = find_by_prefix(state, "evals", prefix) if prefix else state.evals()
    return (one for one in found if namespace in (None, one.namespace))


@read("/v1/evaluations/count", needs=READ_JOB, gives=responses.EvalCountResponse, params={"filter": str})
def count(state: Snapshot, query: Query) -> Found:
    """The number of evaluations, optionally filtered."""
    index, wanted = state.table_index("evals"), _filter(query.text("filter"))

    def respond() -> Steps[dict[str, object]]:
        found = yield from chosen(_evals(state, query), wanted)
        return {"Count": len(found), "Index": index, **ASKED, "KnownLeader": True}

    return Found(respond, index)


def _filter(text: str) -> Filter | None:
    try:
        return compile_filter(text) if text else None
    except BadRequest as error:
        raise Rejected(str(error)) from error


def chosen(evaluations: Iterable[Evaluation], wanted: Filter | None) -> Steps[list[Evaluation]]:
    """The evaluations that match a filter. Raises: Rejected for a filter that does not fit them."""
    if wanted is None:
        return list(evaluations)
    found = []
    try:
        for one in list(evaluations):
            if wanted.matches(one):
                found.append(one)
            yield
        return found
    except BadRequest as error:
        raise Rejected(str(error)) from error


@read("/v1/evaluation/{eval_id}", needs=READ_JOB, gives=responses.Evaluation, params={"related": str})
def one_eval(state: Snapshot, query: Query) -> Found:
    """One evaluation; with `related`, also its predecessors and successors."""
    check_id(query.path["eval_id"], "evaluation")
    found = state.eval(query.path["eval_id"])
    if found is None:
        return Found(
            missing="evaluation not found: check the ID; finished evaluations are garbage-collected",
            index=state.table_index("evals"),
        )
    if not query.is_set("related"):
        return Found(lambda: full_unless_large(found), found.modify_index)
    related = _related(state, found)

    def convert() -> Any:
        shown = {**full(found), "RelatedEvals": [eval_stub(one) for one in related]}
        if not related:
            del shown["RelatedEvals"]
        return shown

    return Found(lambda: unless_large(found, convert), max(one.modify_index for one in (found, *related)))


def _related(state: Snapshot, start: Evaluation) -> list[Evaluation]:
    """All evaluations that are linked to this evaluation, transitively."""
    seen, found, todo = {start.id, ""}, [], [start]
    while todo:
        one = todo.pop()
        for eval_id in (one.next_eval, one.previous_eval, one.blocked_eval):
            other = None if eval_id in seen else state.eval(eval_id)
            seen.add(eval_id)
            if other is not None:
                found.append(other)
                todo.append(other)
    return found


@read("/v1/evaluation/{eval_id}/allocations", needs=READ_JOB, gives=list[responses.AllocationListStub])
def allocations(state: Snapshot, query: Query) -> Found:
    """Allocations that the evaluation placed, or was the last to update."""
    found = state.allocs_by_eval(query.path["eval_id"])
    index = max((alloc.modify_index for alloc in found), default=0) or state.table_index("allocs")
    return Found(lambda: every(found, lambda alloc: alloc_stub(alloc, state.job_of(alloc))), index)


@call("/v1/evaluation/{eval_id}/{other:.*}", methods=("GET",), needs=READ_JOB)
async def nothing(server: Server, query: Query) -> Any:
    """Any other path under an evaluation. The whole path is treated as its ID."""
    check_id(f"{query.path['eval_id']}/{query.path['other']}", "evaluation")
    raise NotFound("evaluation not found: check the ID; finished evaluations are garbage-collected")


@call(
    "/v1/evaluation/{eval_id}/explain",
    methods=("GET",),
    needs=of_eval("read-job"),
    gives=PlacementReport,
    params={"node": str, "candidates": int},
    work=WorkClass.EXPENSIVE,
)
async def explain(server: Server, query: Query) -> Any:
    """Explain how the scheduler would handle the evaluation's job now: each allocation, new placements, and why.

    `candidates`: how many nodes to rank for each group. `node`: also explain this node for each group.
    """
    check_id(query.path["eval_id"], "evaluation")
    candidates, node_id = query.number("candidates"), query.text("node")
    known = server.state().eval(query.path["eval_id"])
    queue = await read_queue(server) if known else []
    async with dry_view(server, known.namespace if known else "") as view:
        state = server.state()
        found = state.eval(query.path["eval_id"])
        if found is None:
            raise NotFound("evaluation not found: check the ID; finished evaluations are garbage-collected")
        if found.type not in TRIES:
            raise BadRequest(f"evaluations of type {found.type!r} do not schedule a job")
        bundle = with_queue(state, eval_bundle(state, found), queue)
        catch_up(view, server)
        if node_id and view.node(node_id) is None:
            raise NotFound("node not found: see `orch node status`")
        ask = partial(report_placement, bundle, view, now=server.clock.now(), node_id=node_id)
        account = await asyncio.to_thread(ask, candidates=SHOWN_CANDIDATES if candidates is None else candidates)
    return await asyncio.to_thread(Deferred(lambda: full(account)).encode)


class EvalDeleteRequest(Record):
    """Evaluations to delete: by id, or all that a filter matches."""

    eval_ids: tuple[str, ...] = ()
    filter: str = ""


@call("/v1/evaluations", methods=("DELETE",), needs=MANAGEMENT, takes=EvalDeleteRequest, work=WorkClass.OPERATOR)
async def delete(server: Server, query: Query) -> EvalDeleteResponse:
    """Delete evaluations. The eval broker must be paused."""
    request = query.read(EvalDeleteRequest)
    if request.eval_ids and request.filter:
        raise BadRequest("set either EvalIDs or Filter, not both")
    if not request.eval_ids and not request.filter:
        raise BadRequest("set EvalIDs or Filter to select the evaluations")
    ids = list(request.eval_ids)
    if request.filter:
        matched = await in_time_slices(chosen(_evals(server.state(), query), _filter(request.filter)))
        state = server.state()
        ids = [one.id for one in matched if all(alloc.is_terminal for alloc in state.allocs_by_eval(one.id))]
    return await ask(server, DeleteEvals(tuple(ids)))
