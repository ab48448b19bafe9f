"""The list of runs with jobs that are in another region or only in history, and the causes and counts in its rows."""

import asyncio
from types import SimpleNamespace

import pytest

from orch.core.acl.principals import Principal
from orch.core.state.rows.steps import finish
from orch.model.errors import NoLeader
from orch.model.jobs.job_history import HistoryPiece, JobHistory
from orch.model.tenants.security import ACLToken
from orch.server.api.http.query import EVERYBODY, Query
from orch.server.api.routes.operator import collect_garbage
from orch.server.api.runs import causes, item_counts, listing, selection
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.summary import Run
from orch.server.api_state import ApiState
from orch.server.history.keeper import HistoryKeeper
from tests.server.lone_server import add_history, call, capabilities_for, failing, holder_of, register
from tests.server.lone_server import server as server
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.cluster import until
from tests.support.given_state import state_of
from tests.support.state_commands import make_job

RECORD = HistoryPiece(name="history-1-a", size=1)
RUN = {"Orch": run_blocks.script()}


def run(name, index, **fields):
    return make_job(name, kind="batch", **{"Status": "dead", "CreateIndex": index, **RUN, **fields})


def collected(name, index, **fields):
    known = {"namespace": "default", "outcome": "complete", "record": RECORD, **fields}
    return JobHistory(job_id=name, job_index=index, **known)


def select(rows, principal=EVERYBODY, **values):
    wanted = selection.Wanted.of(Query(values=values, principal=principal))
    return finish(selection.select(state_of(*rows), wanted, 0))


HISTORY = (
    run("train-0a1b2c3d4e5f", 1),
    collected("train", 2),
    collected("eval-0a1b2c3d4e5f", 3),
    collected("train-6a7b8c9d0e1f", 4),
    collected("other", 5),
    collected("evicted", 6, record=HistoryPiece(name="history-1-b")),
    collected("unfinished", 7, outcome=""),
    collected("without-a-record", 8, record=None),
    collected("foreign", 9, namespace="other"),
)


@cases(
    "values, ids",
    newest_first=({}, "other train-6a7b8c9d0e1f eval-0a1b2c3d4e5f train"),
    limited=({"finished": "2"}, "other train-6a7b8c9d0e1f"),
    a_name_is_sought_beyond_the_limit=({"match": "eval*", "finished": "2"}, "eval-0a1b2c3d4e5f"),
    matches_are_limited=({"match": "train*", "finished": "2"}, "train-6a7b8c9d0e1f"),
    any_job_may_have_the_name=({"match": "nightly*"}, "other train-6a7b8c9d0e1f eval-0a1b2c3d4e5f train"),
    an_id_beats_a_name=({"match": "train"}, "train"),
    none_while_the_state_fills_the_list=({"finished": "1"}, ""),
)
def test_the_collected_jobs_of_a_list(values, ids, monkeypatch):
    monkeypatch.setattr(selection, "MAX_SEARCHED", 1)
    found = select(HISTORY, **values)
    assert (" ".join(row.job_id for row in found.collected), found.collected_count) == (ids, 4)


def test_a_later_page_has_only_older_collected_jobs():
    found = select(HISTORY, before="4")
    assert ([row.job_id for row in found.collected], found.finished) == (["eval-0a1b2c3d4e5f", "train"], [])


@cases("values", my_runs={"runs": "1"}, my_jobs={})
def test_a_member_with_a_new_token_keeps(values):
    token = ACLToken(accessor_id="new", name="default/ann", policies=("team-default",))
    jobs = [
        run("of-an-old-token", 1, NomadTokenID="old").changed(owner="default/ann"),
        run("from-before-owners", 2, NomadTokenID="new"),
        run("of-a-teammate", 3, NomadTokenID="bob").changed(owner="default/bob"),
    ]
    found = select(jobs, Principal(token=token), mine="1", **values)
    assert {one.job.id for one in found.finished} == {"of-an-old-token", "from-before-owners"}


def test_newer_unfinished_runs_do_not_displace_the_last_finished_run():
    jobs = [run("done", 1), run("a", 2, Status="pending"), run("b", 3, Status="pending")]
    assert [one.job.id for one in select(jobs, mine="1", runs="1", finished="1").finished] == ["done"]


async def test_a_job_in_another_region_replaces_its_namesake_of_the_same_namespace(server, monkeypatch):
    away = [
        run(name, 9, TaskGroups=[], Status=status, Stop=name == "halted", StatusDescription="in region eu")
        for name, status in (("train", "running"), ("halted", "dead"))
    ]
    monkeypatch.setattr(selection, "away_jobs", lambda state, namespace: away)
    found = select([run("train", 1), run("train", 2, Namespace="other")], namespace="*", match="train")
    assert [(one.job.namespace, one.job.create_index) for one in (*found.unfinished, *found.finished)] == [
        ("default", 9),
        ("other", 2),
    ]
    listed = await call(listing.list_jobs, server)
    assert [(row.id, row.state, row.cause) for row in listed.jobs] == [
        ("train", "running", "in region eu"),
        ("halted", "stopped", "in region eu"),
    ]
    assert listed.counts == {"running": 1, "stopped": 1}


async def test_a_filter_lists_only_the_collected_jobs_whose_records_fit(server):
    async def listed(principal=EVERYBODY, **values):
        found = await call(listing.list_jobs, server, principal, **values)
        return " ".join(row.id for row in found.jobs), found.collected_count

    await register(server, "plain", status="complete")
    await register(server, "run", status="complete", **RUN)
    await HistoryKeeper(server.history)._round()
    await call(collect_garbage, server)
    await until(lambda: not tuple(server.state().jobs()))
    await add_history(server, "unreadable", record=RECORD)
    assert await listed() == ("unreadable run plain", 3)
    assert await listed(finished="2") == ("unreadable run", 3)
    assert await listed(runs="1") == ("run", 1)
    assert await listed(holder_of("read-job", namespace="other"), namespace="*") == ("", 0)


class CallLog:
    """A server whose call log gives the next of the `exceptions` at each read."""

    def __init__(self, monkeypatch, *exceptions):
        self.api_state, self.left = ApiState(), list(exceptions)
        monkeypatch.setattr(causes, "calls_of", self.calls_of)

    async def calls_of(self, *_):
        if isinstance(exception := self.left.pop(0), Exception):
            raise exception
        groups = [SimpleNamespace(exception=exception)]
        return SimpleNamespace(groups=groups, total=1, are_items=False, is_reading=exception == "early")

    def cause(self, job):
        return causes._cause_of_calls(self, Run(job, state_of))


@cases(
    "first, change, expected",
    is_remembered=("first", {}, ["first", "first"]),
    is_read_again_until_all_calls_were_read=("early", {}, ["early", "second"]),
    is_read_again_after_an_error=(NoLeader(), {}, ["", "second"]),
    is_read_again_after_a_timeout=(TimeoutError(), {}, ["", "second"]),
    of_another_version=("first", {"version": 1}, ["first", "second"]),
    of_a_later_namesake=("first", {"create_index": 2}, ["first", "second"]),
    of_another_namespace=("first", {"namespace": "other"}, ["first", "second"]),
)
async def test_the_cause_of_calls(monkeypatch, first, change, expected):
    log, job = CallLog(monkeypatch, first, "second"), run("train", 1)
    assert [await log.cause(job), await log.cause(job.changed(**change))] == expected


async def test_a_remembered_cause_still_needs_the_permission_for_logs(monkeypatch):
    log, run_ = CallLog(monkeypatch, "KeyError"), Run(run("train", 1), state_of)
    await log.cause(run_.job)
    admitting = await capabilities_for(lambda who: causes.cause_of(log, Query(principal=who), run_), "read-job")
    assert admitting == {"read-logs", "read-fs"}


@pytest.mark.parametrize("trouble", [failing(NoLeader()), lambda *_: asyncio.Event().wait()], ids=["error", "silence"])
async def test_health_and_overview_are_readable_while_no_leader_counts_items(monkeypatch, trouble):
    monkeypatch.setattr(item_counts, "COUNT_SECONDS", 0)
    job = run("map", 1, Orch=run_blocks.function(2))
    server = SimpleNamespace(state=lambda: state_of(job), call_logs=SimpleNamespace(ask=trouble))
    async with asyncio.timeout(20):
        assert await item_counts.item_fields(job, server) == {}
        assert await item_counts.idle_fields([job], server) == {"IdleJobs": []}


def test_a_cache_drops_the_least_recently_read_entry(monkeypatch):
    monkeypatch.setattr(Recent, "max_entries", 2)
    cache = Recent()
    for key in "abac":
        cache.setdefault(key, key)
    assert [cache.get(key) for key in "abc"] == ["a", None, "c"]
