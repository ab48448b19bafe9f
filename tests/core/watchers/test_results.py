"""When a result expires, who is told, and which limit evicts the result."""

from types import SimpleNamespace

from msgspec.structs import replace

from orch.core.watchers import history
from orch.core.watchers.history import BUDGET, EXPIRED, LOW_SPACE, NO_ARCHIVE, QUOTA, TOO_MANY
from orch.core.watchers.results import HistoryPolicy, expiry_of
from orch.model.command import HistoryUpdate
from orch.model.jobs.job_history import NOTHING_STORED, HistoryLoss, ResultExpiry
from orch.model.run_data.segments import Segment
from orch.model.run_data.stored import DataUsage
from orch.model.tenants.security import NO_POLICY, Namespace
from orch.model.values import DAY, HOUR
from tests.support.cases import cases
from tests.support.evictions import MIB, job
from tests.support.given_state import state_of, version

WEEK, MONTH = 7 * DAY, 30 * DAY
ARCHIVE = {"archive_url": "/archive"}
EVICTION = HistoryLoss(time=1, reason=BUDGET)


def row(number=1, outputs=2000 * MIB, checkpoint=0, *, piece=None, **fields):
    """By default, a result that exceeds the default budget."""
    return replace(job("default", number, outputs, checkpoint, **(piece or {})), **fields)


def archived(number=1, outputs=2000 * MIB, **fields):
    return row(number, outputs, piece={"is_archived": True}, **fields)


def pending(number=1, outputs=MIB, checkpoint=2000 * MIB, **fields):
    return row(number, outputs, checkpoint, piece={"awaits_archive": True}, **fields)


def hooked(make=row, **fields):
    return make(webhooks=("chat",), **fields)


def summary(update):
    """The command's parts that are not empty, with the jobs as their numbers."""
    parts = {}
    for name in ("evicted", "evicted_outputs", "evicted_checkpoints", "purged"):
        parts[name] = [key[2] for key in getattr(update, name)]
    parts["lost"] = {key[2]: loss.reason for key, loss in update.lost}
    parts["reasons"] = {key[2]: loss.reason for key, loss in update.reasons}
    parts["expiring"] = {key[2]: time for key, time in update.expiring}
    return {name: part for name, part in parts.items() if part}


def outputs_go(reason, number=1):
    return {"evicted_outputs": [number], "reasons": {number: reason}}


@cases(
    "given, policy, expiry",
    no_row=(None, {}, ResultExpiry()),
    only_logs=(row(outputs=0), {}, ResultExpiry()),
    result=(row(), {}, ResultExpiry(time=1 + WEEK, is_stored=True)),
    later_announced_time=(row(expires_at=MONTH), {}, ResultExpiry(time=MONTH, is_stored=True)),
    kept=(row(is_kept=True), {}, ResultExpiry(is_kept=True, is_stored=True)),
    kept_before_its_end=(row(outputs=0, is_kept=True), {}, ResultExpiry(is_kept=True)),
    evicted=(row(outputs=0, eviction=EVICTION, expires_at=5), {}, ResultExpiry(eviction=EVICTION)),
    bucket=(row(), {"has_bucket": True}, ResultExpiry(time=1 + WEEK, is_stored=True)),
    run_that_only_printed=(row(outputs=NOTHING_STORED), {}, ResultExpiry(time=1 + WEEK)),
    finished_before_the_archive=(row(), ARCHIVE, ResultExpiry(time=1 + WEEK, is_stored=True)),
    only_in_the_archive=(archived(outputs=0), ARCHIVE, ResultExpiry(time=1 + MONTH, is_stored=True)),
    nothing_in_the_archive=(row(outputs=0), ARCHIVE, ResultExpiry()),
    kept_without_a_copy=(row(outputs=0, is_kept=True), ARCHIVE, ResultExpiry(is_kept=True)),
    archive_that_was_removed=(archived(outputs=0), {}, ResultExpiry()),
    evicted_and_archive_removed=(archived(outputs=0, eviction=EVICTION), {}, ResultExpiry(eviction=EVICTION)),
)
def test_expiry_of(given, policy, expiry):
    assert expiry_of(given, HistoryPolicy(**policy)) == expiry


@cases(
    "policy, notice",
    default=({"archive_retention": HOUR}, DAY),
    short_retention=({"output_retention": 2 * HOUR}, HOUR),
    archive=({**ARCHIVE, "output_retention": HOUR, "archive_retention": 4 * HOUR}, 2 * HOUR),
)
def test_time_of_notice_with(policy, notice):
    assert HistoryPolicy(**policy).notice == notice


LOW = {"is_low": True}


@cases(
    "rows, now, policy, expected",
    within_the_retention=([row()], WEEK, {}, {}),
    at_the_end_of_the_retention=([row()], WEEK + 1, {}, outputs_go(BUDGET)),
    clock_in_doubt=([row()], WEEK + 1, {"doubt": 1}, {}),
    kept=([row(is_kept=True)], MONTH, {**LOW, "max_mb": 1}, {}),
    kept_job_does_not_count=([row(is_kept=True), row(2, 0)], 5, {"max_jobs": 1}, {}),
    job_in_the_state=([row(), version(0, job_id="job-1", CreateIndex=1)], MONTH, {}, {}),
    purged_row=([row(is_purged=True)], MONTH, {}, {}),
    bucket=([row()], MONTH, {"has_bucket": True}, {}),
    bucket_with_max_mb=([row()], MONTH, {"has_bucket": True, "max_mb": 1}, outputs_go(BUDGET)),
    max_mb_before_the_date=([row()], WEEK, {"max_mb": 1}, {}),
    max_jobs_before_the_date=([row(), row(2), row(3, NOTHING_STORED)], WEEK, {"max_jobs": 1}, {}),
    max_jobs_after_the_date=(
        [row(1, MIB), row(2, MIB)],
        MONTH,
        {"max_jobs": 1},
        {"purged": [1], "reasons": {1: TOO_MANY}},
    ),
    max_jobs_without_a_date=([row(outputs=0), row(2, 0)], 5, {"max_jobs": 1}, {"purged": [1]}),
    max_jobs_with_an_archive=(
        [archived(), archived(2)],
        *(5, {**ARCHIVE, "max_jobs": 1}, {"evicted_outputs": [1], "evicted": [1]}),
    ),
    max_jobs_without_a_copy=([row(outputs=0), row(2, 0)], 5, {**ARCHIVE, "max_jobs": 1}, {"purged": [1]}),
    max_jobs_after_the_archive_was_removed=(
        [archived(outputs=MIB), row(2, MIB)],
        *(MONTH, {"max_jobs": 1}, {"purged": [1], "reasons": {1: TOO_MANY}}),
    ),
    long_before_the_notice=([hooked()], WEEK - DAY, {}, {}),
    notice=([hooked()], WEEK - DAY + 1, {}, {"expiring": {1: WEEK + 1}}),
    notice_with_a_clock_in_doubt=([hooked()], WEEK - DAY + 1, {"doubt": 1}, {}),
    no_notice_without_webhooks=([row(), hooked(number=2, outputs=MIB)], WEEK, {}, {}),
    late_notice_delays_the_eviction=([hooked()], MONTH, {}, {"expiring": {1: MONTH + DAY}}),
    before_the_announced_time=([hooked(expires_at=MONTH)], MONTH - 1, {}, {}),
    at_the_announced_time=([hooked(expires_at=MONTH)], MONTH, {}, outputs_go(BUDGET)),
    max_mb_awaits_the_notice=([hooked()], MONTH, {"max_mb": 1}, {"expiring": {1: MONTH + DAY}}),
    large_logs_await_no_notice=(
        [hooked(outputs=0, record=replace(row().record, size=2000 * MIB))],
        *(5, {}, {"evicted": [1]}),
    ),
    archived_copy_needs_no_notice=([hooked(archived)], WEEK + 1, ARCHIVE, {"evicted_outputs": [1]}),
    end_in_the_archive=([archived(outputs=0)], MONTH + 2, ARCHIVE, {"purged": [1], "reasons": {1: EXPIRED}}),
    end_in_the_archive_awaits_its_notice=(
        [hooked(archived, outputs=0)],
        *(2 * MONTH, ARCHIVE, {"expiring": {1: 2 * MONTH + DAY}}),
    ),
    empty_row_awaits_no_notice=([hooked(outputs=0, record=None)], 5, {}, {"purged": [1]}),
    upload_is_pending=([pending()], 2 * MONTH, {**ARCHIVE, **LOW}, {}),
    archive_that_was_removed=(
        [pending(outputs=0, checkpoint=0, record=replace(pending().record, size=2 * MIB))],
        *(5, {"max_mb": 1}, {"evicted": [1], "lost": {1: NO_ARCHIVE}}),
    ),
    outputs_that_awaited_a_removed_archive=([pending(1, 2000 * MIB, 0)], MONTH, {}, outputs_go(BUDGET)),
    low_space_before_the_date=([row(), row(2, NOTHING_STORED)], WEEK, LOW, {}),
    low_space_after_the_date=([row(outputs=MIB)], MONTH, LOW, {**outputs_go(LOW_SPACE), "evicted": [1]}),
    low_space_before_the_announced_time=([hooked(expires_at=MONTH)], MONTH - 1, LOW, {}),
    low_space_with_an_archived_copy=([archived()], 5, {**ARCHIVE, **LOW}, {"evicted_outputs": [1]}),
    low_space_after_the_retention=([row()], MONTH, LOW, outputs_go(BUDGET)),
    low_space_with_a_clock_in_doubt=([row()], WEEK + 1, {**LOW, "doubt": 1}, {}),
    bucket_spares_no_row_without_a_result=(
        [row(outputs=1, record=replace(row().record, size=2000 * MIB))],
        *(MONTH, {"has_bucket": True}, {"evicted": [1], "evicted_outputs": [1]}),
    ),
)
def test_trim_with(rows, now, policy, expected):
    policy = dict(policy)
    state = state_of(*rows)
    settings = {name: policy.pop(name) for name in ("is_low", "doubt") if name in policy}
    update = history.trim(state, HistoryPolicy(**policy), now=now, **settings)
    assert summary(update) == expected
    assert update.time == (now if update.expiring else 0)


def result(number, **fields):
    return replace(row(number, 10_000, record=None), **fields)


TWO_RESULTS = [result(1), result(2)]
OLD_RESULTS = [result(number, updated_at=number - WEEK) for number in (1, 2)]
LOGS = row(3, 0)
TWINS = Segment(id=1, space="1-default", digest=b"", packed_sizes=b"", condition="restored")


@cases(
    "rows, history_bytes, used, cached, expected",
    at_the_limit=(OLD_RESULTS, 20_000, 10_000, 0, {}),
    above_the_limit=(OLD_RESULTS, 20_000, 10_001, 0, outputs_go(QUOTA)),
    before_the_date=(TWO_RESULTS, 20_000, 50_000, 50_000, {}),
    run_that_only_printed=([row(1, NOTHING_STORED)], 2000, 50_000, 0, {}),
    chunks_shared_with_a_live_run=(OLD_RESULTS, 19_999, 10_001, 0, {}),
    oldest_result_is_kept=(
        [replace(OLD_RESULTS[0], is_kept=True), OLD_RESULTS[1]],
        20_000,
        10_001,
        0,
        outputs_go(QUOTA, 2),
    ),
    logs_without_a_date_make_way_for_a_cache=([*TWO_RESULTS, LOGS], 22_000, 0, 8001, {"evicted": [3]}),
    cache_that_fits=([*TWO_RESULTS, LOGS], 22_000, 0, 8000, {}),
    twins_after_a_restore=([*OLD_RESULTS, TWINS], 20_000, 10_001, 0, {}),
)
def test_quota_of_30_kb_with(rows, history_bytes, used, cached, expected):
    namespace = Namespace(name="default", create_index=1, policy=replace(NO_POLICY, max_stored_bytes=30_000))
    state = state_of(*rows, namespace, DataUsage(namespace="default", total=history_bytes + used, live=used))
    assert summary(history.trim(state, HistoryPolicy(), now=5, cached={"default": cached})) == expected


@cases(
    "rows, size, evicted",
    before_the_date=(TWO_RESULTS, 1, []),
    only_what_is_needed=(OLD_RESULTS, 10_000, [1]),
    all_that_is_due=([*OLD_RESULTS, result(3)], 50_000, [1, 2]),
    another_namespace=([replace(OLD_RESULTS[0], namespace="team")], 1, []),
)
def test_room_for_a_write_with(rows, size, evicted):
    update = history.making_room(state_of(*rows), HistoryPolicy(), "default", size, now=5)
    assert [key[2] for key in update.evicted_outputs] == evicted


def test_the_quota_evicts_nothing_that_awaits_the_archive():
    namespace = Namespace(name="default", policy=replace(NO_POLICY, max_stored_bytes=1))
    state = state_of(pending(), namespace, DataUsage(namespace="default", total=3000 * MIB))
    assert history.trim(state, HistoryPolicy(**ARCHIVE), now=5) == HistoryUpdate()


@cases(
    "rows, now, policy, numbers",
    oldest_first=([row(2), row(1), row(3, updated_at=DAY + 1)], WEEK, {}, [1, 2]),
    start_of_the_notice=([row()], WEEK - DAY + 1, {}, [1]),
    before_the_notice=([row()], WEEK - DAY, {}, []),
    announced_already=([hooked(expires_at=WEEK + HOUR)], WEEK, {}, [1]),
    small_result=([row(outputs=MIB)], WEEK, {}, []),
    kept=([row(is_kept=True)], WEEK, {}, []),
    job_in_the_state=([row(), version(0, job_id="job-1", CreateIndex=1)], WEEK, {}, []),
    archived_copy=([archived()], WEEK, ARCHIVE, []),
    end_in_the_archive=([archived(), archived(2, is_kept=True), pending(3)], MONTH, ARCHIVE, [1]),
    short_time_in_the_archive=([archived()], 2 * HOUR, {**ARCHIVE, "archive_retention": 2 * HOUR}, [1]),
)
def test_results_that_expire_soon_with(rows, now, policy, numbers):
    assert [one.job_index for one in history.expiring(state_of(*rows), HistoryPolicy(**policy), now)] == numbers


@cases(
    "rows, policy, part, count",
    evictions=([row(number) for number in range(1, 6)], {}, "evicted_outputs", 4),
    purges=([row(number, 0) for number in range(1, 7)], {"max_jobs": 1}, "purged", 4),
    notices=([hooked(number=number) for number in range(1, 6)], {}, "expiring", 4),
)
def test_a_command_is_bounded_and_then_counts_as_full(monkeypatch, rows, policy, part, count):
    monkeypatch.setattr(history, "MAX_KEYS", 4)
    update = history.trim(state_of(*rows), HistoryPolicy(**policy), now=MONTH)
    assert (len(getattr(update, part)), history.is_full(update)) == (count, True)
    assert not history.is_full(replace(update, **{part: getattr(update, part)[:1]}))


def test_the_default_number_of_jobs_spares_the_retained_results(monkeypatch):
    monkeypatch.setattr(history, "HISTORY_MAX_JOBS", SimpleNamespace(default=1))
    state = state_of(row(1, MIB), row(2, MIB), row(3, 0), row(4, 0))
    assert summary(history.trim(state, HistoryPolicy(), now=5)) == {"purged": [3]}


def test_an_evicted_result_frees_the_budget_for_other_namespaces():
    namespace = Namespace(name="team", policy=replace(NO_POLICY, max_stored_bytes=1))
    rows = result(1, namespace="team", output_bytes=MIB // 2), result(2, output_bytes=MIB)
    state = state_of(*rows, namespace, DataUsage(namespace="team", total=MIB // 2))
    assert summary(history.trim(state, HistoryPolicy(max_mb=1), now=MONTH)) == outputs_go(QUOTA)
