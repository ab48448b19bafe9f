"""Which history the limits evict."""

import pytest
from msgspec.structs import replace

from orch.core.state.store import StateStore
from orch.core.watchers.history import LOW_SPACE
from orch.model.command import HistoryUpdate
from orch.model.jobs.job_history import HISTORY, HistoryLoss
from orch.model.values import HOUR
from tests.support.evictions import MIB, decide, job


def test_gigabytes_stay_for_the_retention_and_small_outputs_longer():
    small, trained, large = rows = [job("a", 1, MIB), job("a", 2, MIB, 8000 * MIB), job("a", 3, 5000 * MIB)]
    assert decide(rows, days=6) == decide(rows, max_mb=1024, has_bucket=True) == HistoryUpdate()
    expected = HistoryUpdate(evicted_checkpoints=(trained.key,), evicted_outputs=(large.key,))
    update = decide(rows, days=8)
    assert replace(update, reasons=()) == replace(decide(rows, days=8, max_mb=1024), reasons=()) == expected
    assert [key for key, _ in update.reasons] == [trained.key, large.key]
    assert decide([small], days=1000) == HistoryUpdate()


def test_a_store_that_is_low_on_space_evicts_gradually_what_is_past_its_date():
    rows = [job("a", number, MIB, 2000 * MIB) for number in (1, 2)]
    assert decide(rows, is_low=True) == HistoryUpdate()
    update = decide(rows, days=8, is_low=True, max_mb=10_000)
    assert update.evicted_checkpoints == (rows[0].key,)
    assert [(key, loss.reason) for key, loss in update.reasons] == [(rows[0].key, LOW_SPACE)]


def test_the_largest_namespace_gives_way():
    rows = [job("b", 1, 10_000), *(job("a", number, 400 * MIB) for number in (2, 3, 4))]
    assert replace(decide(rows, days=8), reasons=()) == HistoryUpdate(evicted_outputs=(rows[1].key,))
    assert replace(decide(rows, days=8, max_mb=10_000, max_jobs=3), reasons=()) == HistoryUpdate(purged=(rows[1].key,))


@pytest.mark.parametrize("piece", ["is_archived", "awaits_archive"])
def test_the_number_of_jobs_deletes_nothing_from_the_archive(piece):
    rows = [job("a", number, **{piece: True}) for number in (1, 2)]
    evicted = (rows[0].key,) if piece == "is_archived" else ()
    assert decide(rows, max_jobs=1, archive_url="/archive") == HistoryUpdate(evicted=evicted)


def test_losses_uploads_and_old_results_are_found_without_a_visit_to_every_job():
    plain, waiting = job("default", 1), job("default", 2, awaits_archive=True)
    lost = replace(job("default", 3), loss=HistoryLoss(time=1, reason=LOW_SPACE))
    stored, archived = job("default", HOUR, outputs=MIB), job("default", HOUR + 1, is_archived=True)
    purged = replace(job("default", 4, outputs=MIB), is_purged=True)
    rows = [plain, waiting, lost, stored, archived, purged]
    state = StateStore.restore(100, {HISTORY: 100}, {HISTORY: rows}).snapshot()
    assert state.unarchived_histories() == (waiting,)
    assert state.lost_histories() == (lost,)
    found = [list(state.results_until(time)) for time in (HOUR - 1, HOUR, HOUR + 1)]
    assert found == [[], [stored], [stored, archived]]
