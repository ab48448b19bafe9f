"""What the commands of job history change, whom they tell, and what the queries find."""

from contextlib import nullcontext

import pytest
from msgspec.structs import replace

from orch.core.state.notifications import keep_command
from orch.core.state.workloads import job_history
from orch.core.watchers.gc import is_old_job
from orch.formats.state.replay import rules_at
from orch.model.allocs.alloc import TaskState
from orch.model.command import HistoryUpdate, ResultKeep
from orch.model.errors import BadRequest, NotFound
from orch.model.jobs.job_history import LOSS_SHOWN, HistoryLoss, HistoryPiece, JobHistory, SpoolEntry
from orch.model.jobs.webhook import NOTIFICATIONS, WEBHOOKS, Webhook
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.run_data.stored import Content, DataCommit, DataRecord, DataUsage
from orch.model.tenants.security import Namespace
from orch.model.values import DAY
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, endpoint, group, state_of, store_of, version
from tests.support.state_commands import make_alloc, make_node

RECORD = HistoryPiece(name="record", size=5)
ROW = JobHistory(namespace="default", job_id="web", job_index=7, record=RECORD, output_bytes=9, webhooks=("chat",))
PURGED = JobHistory(namespace="default", job_id="web", job_index=7, is_purged=True)
LOSS = HistoryLoss(time=10, reason="it was too large")
HOOK = Webhook(namespace="default", name="chat")
BATCH = version(0, kind="batch", CreateIndex=7, Status="dead")
STARTED = {"main": TaskState(started_at=1)}


def row_in(state, key=ROW.key):
    return job_history.histories(state).get(key)


def notices(state):
    return [(one.webhook, one.job_id, one.event, one.time) for one in state.rows(NOTIFICATIONS).values()]


@cases(
    "change",
    evicted_outputs=lambda keys: {"evicted_outputs": keys},
    evicted_checkpoints=lambda keys: {"evicted_checkpoints": keys},
    evicted_pieces=lambda keys: {"evicted": keys},
    purge=lambda keys: {"purged": keys},
    notice=lambda keys: {"expiring": tuple((key, DAY) for key in keys)},
    loss=lambda keys: {"evicted_outputs": keys, "lost": tuple((key, LOSS) for key in keys)},
    reason=lambda keys: {"evicted_outputs": keys, "reasons": tuple((key, LOSS) for key in keys)},
)
def test_a_job_that_was_kept_since_the_decision_is_spared(change):
    kept, other = replace(ROW, is_kept=True), replace(ROW, job_id="other")
    unknown = ("default", "unknown", 1)
    state = after(store_of(kept, other, HOOK), HistoryUpdate(**change((kept.key, other.key, unknown))))
    alone = after(store_of(other, HOOK), HistoryUpdate(**change((other.key,))))
    assert row_in(state) == kept
    assert row_in(state, other.key) == row_in(alone, other.key) != other
    assert notices(state) == notices(alone)


@cases("namespace, scope", default_namespace=("default", ""), team=("team", "-namespace team "))
def test_an_expiry_is_stored_and_announced(namespace, scope):
    row = replace(ROW, namespace=namespace, webhooks=("deleted", "chat"))
    store = store_of(row, replace(HOOK, namespace=namespace))
    state = after(store, HistoryUpdate(expiring=((row.key, DAY),), time=3))
    assert row_in(state, row.key).expires_at == DAY
    assert notices(state) == [("chat", "web", "expiring", 3)]
    (notice,) = state.rows(NOTIFICATIONS).values()
    assert f"from 1970-01-02T00:00:00+00:00; `orch job keep {scope}web`" in notice.message
    assert state.rows(WEBHOOKS)[namespace, "chat"].recent == ()


@cases(
    "level, expires_at, is_told",
    today=(7, 0, False),
    never_announced_at_level_6=(6, 0, True),
    before_the_time_at_level_6=(6, 11, True),
    at_the_announced_time_at_level_6=(6, 10, False),
)
def test_webhooks_are_told_of_an_eviction(level, expires_at, is_told):
    store = store_of(replace(ROW, expires_at=expires_at), HOOK, level=level)
    state = after(store, HistoryUpdate(reasons=((ROW.key, LOSS),)))
    assert row_in(state).eviction == LOSS
    assert notices(state) == [("chat", "web", "evicted", 10)] * is_told


@cases("level, is_counted", today=(7, True), level_6=(6, False))
def test_history_counts_against_the_limit(level, is_counted):
    store = store_of(Namespace(name="default", create_index=1), DataUsage(namespace="default", total=900), level=level)
    content = Content(size=200, inline=bytes(200))
    record = DataRecord(name="part-0", content=content, namespace="default", job_id="next", space="1-default")
    with pytest.raises(BadRequest, match="stores 900 bytes") if is_counted else nullcontext():
        assert after(store, DataCommit(records=(record,), limit=1000)).data_records(record.owner)


def test_a_full_backlog_drops_its_oldest_notification(monkeypatch):
    monkeypatch.setattr("orch.core.state.notifications.MAX_BACKLOG", 2)
    state = after(store_of(ROW, HOOK), *(HistoryUpdate(expiring=((ROW.key, DAY),), time=time) for time in (1, 2, 3)))
    assert [time for *_, time in notices(state)] == [2, 3]
    assert state.rows(WEBHOOKS)["default", "chat"].dropped == 1


@cases(
    "rows, is_kept, expected",
    collected_job=([ROW], True, replace(ROW, is_kept=True)),
    end_of_keeping_needs_a_new_notice=([replace(ROW, is_kept=True, expires_at=5)], False, ROW),
    job_without_history_so_far=([BATCH], True, replace(PURGED, is_purged=False, is_kept=True, updated_at=3)),
    job_with_history=([BATCH, ROW], True, replace(ROW, is_kept=True)),
)
def test_keep_of(rows, is_kept, expected):
    assert row_in(after(store_of(*rows), ResultKeep(key=ROW.key, is_kept=is_kept, time=3))) == expected


@cases("rows", unknown_job=[], purged_job=[PURGED], namesake=[BATCH.changed(create_index=8)])
def test_keep_is_rejected_for(rows):
    with pytest.raises(NotFound):
        after(store_of(*rows), ResultKeep(key=ROW.key, is_kept=True, time=3))


def test_a_new_record_keeps_the_mark_and_the_loss_of_its_row():
    known = replace(ROW, is_kept=True, loss=LOSS, logs=(HistoryPiece(name="log", allocs="a"),))
    new = replace(ROW, updated_at=4, output_bytes=20)
    assert row_in(after(store_of(known), HistoryUpdate(added=(new,)))) == replace(known, updated_at=4, output_bytes=20)


def test_an_endpoints_record_drops_the_logs_of_the_replicas_that_are_gone():
    logs = tuple(HistoryPiece(name=name, allocs=name) for name in ("gone", "recorded", "stored"))
    store = store_of(endpoint(CreateIndex=7), make_alloc("stored", job_create_index=7), replace(ROW, logs=logs))
    state = after(store, HistoryUpdate(added=(replace(ROW, record=replace(RECORD, allocs="recorded")),)))
    assert row_in(state).logs == logs[1:]


@cases(
    "job, expected",
    batch=(BATCH, True),
    sysbatch=(version(0, kind="sysbatch"), True),
    endpoint=(endpoint(), True),
    service=(version(0), False),
    template=(version(0, kind="batch", ParameterizedJob={}), False),
    no_job=(None, False),
)
def test_history_is_kept_for(job, expected):
    assert job_history.has_history(job) == expected


SAVING = BATCH.changed(task_groups=version(0, group("db"), group(task={"Orch": {"Outputs": ["local/o"]}})).task_groups)
OUTPUT = DataRecord(name="output", namespace="default", job_id="web", job_index=7)
OTHER_ROW = replace(ROW, job_id="other")
ONLY_LOGS = replace(ROW, record=None, output_bytes=0)


@cases(
    "job, rows, is_collected",
    outputs_without_a_row=(SAVING, [OUTPUT, OTHER_ROW], False),
    outputs_of_items=(
        BATCH.changed(orch=run_blocks.decoded(run_blocks.array(1, Outputs=["out"]))),
        [OUTPUT, OTHER_ROW],
        False,
    ),
    row_with_only_logs=(SAVING, [OUTPUT, ONLY_LOGS], False),
    row_with_a_record=(SAVING, [OUTPUT, replace(ONLY_LOGS, record=RECORD)], True),
    row_with_outputs=(SAVING, [OUTPUT, replace(ONLY_LOGS, output_bytes=9)], True),
    purged_row=(SAVING, [OUTPUT, PURGED], True),
    nothing_stored=(SAVING, [OTHER_ROW], True),
    servers_without_history=(SAVING, [OUTPUT], True),
    job_without_outputs=(BATCH, [OUTPUT, OTHER_ROW], True),
    stopped_service=(SAVING.changed(type="service", stop=True), [OUTPUT, OTHER_ROW], True),
)
def test_garbage_collection_waits_for_history_with(job, rows, is_collected):
    assert is_old_job(state_of(job, *rows), job, cutoff=1) == is_collected


@cases(
    "job, fields, expected",
    started_task=(BATCH, {"task_states": STARTED}, True),
    one_of_two_tasks=(BATCH, {"task_states": {**STARTED, "later": TaskState()}}, True),
    task_that_never_started=(BATCH, {}, False),
    service=(BATCH.changed(type="service"), {"task_states": STARTED}, False),
    purged_namesake=(BATCH.changed(create_index=8), {"task_states": STARTED}, False),
)
def test_logs_are_fetched_for(job, fields, expected):
    alloc = make_alloc("a", job_create_index=7, **fields)
    state = state_of(job, alloc, make_node(attributes={AGENT_ATTRIBUTE: "agent"}))
    assert job_history.has_logs(state, alloc) == expected


@cases(
    "rows, is_needed",
    started_allocation=([BATCH, make_alloc("a", job_create_index=7, task_states=STARTED)], True),
    allocation_that_never_started=([BATCH, make_alloc("a", job_create_index=7)], False),
    collected_allocation=([BATCH], False),
    collected_job=([make_alloc("a", job_create_index=7, task_states=STARTED)], False),
)
def test_a_node_keeps_the_unsaved_logs_of(rows, is_needed):
    entry = SpoolEntry(key=ROW.key, time=1, alloc_id="a")
    needed = job_history.needed_entries(state_of(*rows), [entry], job_history.SavedLogs(), has_archive=False)
    assert bool(needed) == is_needed


OLDER, NEWER = replace(ROW, job_index=3), replace(ROW, job_index=9)


@cases(
    "rows, expected",
    job_in_the_state=([BATCH, OLDER, ROW], ROW),
    new_job_with_an_old_namesake=([BATCH, OLDER], None),
    newest_collected_job=([ROW, NEWER, OLDER], NEWER),
    purged_namesake=([OLDER, PURGED], OLDER),
    unknown_job=([OTHER_ROW], None),
)
def test_history_of(rows, expected):
    assert job_history.history_of_job(state_of(*rows), "default", "web") == expected


@cases(
    "usage, result_bytes, kept_bytes",
    separate_bytes=([DataUsage(namespace="default", total=1500, live=100)], 1110, 10),
    bytes_shared_with_live_data=([DataUsage(namespace="default", total=105, live=100)], 5, 5),
    no_run_data=([], 0, 0),
)
def test_results_count_for_the_quota_with(usage, result_bytes, kept_bytes):
    rows = [
        replace(OLDER, output_bytes=10, is_kept=True),
        replace(ROW, output_bytes=100, is_kept=True),  # its job is in the state, and counts as live data
        replace(NEWER, output_bytes=1000),
        replace(OLDER, namespace="team", output_bytes=10_000, is_kept=True),
    ]
    state = state_of(BATCH, *rows, *usage)
    assert job_history.result_bytes(state, "default") == result_bytes
    assert job_history.kept_bytes(state, "default") == kept_bytes


def test_losses_are_shown_for_a_day_with_the_newest_first():
    rows = [replace(ROW, job_index=time, loss=replace(LOSS, time=time)) for time in (1, 2, 3)]
    shown = job_history.recent_losses(state_of(ROW, *rows), now=1 + LOSS_SHOWN)
    assert [loss.time for _, loss in shown] == [3, 2]


def test_the_command_in_a_notice_is_quoted_from_level_7_on():
    row = replace(ROW, job_id="a;b", namespace="team")
    assert keep_command(row) == "orch job keep -namespace team 'a;b'"
    assert rules_at(6)[keep_command](row) == "orch job keep -namespace team a;b"
