"""What history keeps so that a run can start again."""

from orch.core.state.run_data import repeats
from orch.core.watchers.history import expired_uploads
from orch.core.watchers.results import HistoryPolicy
from orch.model.run_data.stored import INPUT_NAME
from orch.model.values import DAY
from tests.core.state.run_data.name_log import Log
from tests.support import run_blocks
from tests.support.cases import cases


def collected(block, level=7, **row):
    log = Log(level=level)
    log.commit("train", INPUT_NAME)
    log.register("train", Orch=block)
    log.run("train")
    return log, log.collect("train", output_bytes=1, **row)


@cases(
    "block, level, limit, is_kept",
    a_script=(run_blocks.script(), 7, 1, True),
    an_upload_above_the_limit=(run_blocks.script(), 7, 0, False),
    a_shell=(run_blocks.shell(), 7, 1, False),
    a_script_at_level_6=(run_blocks.script(), 6, 1, False),
)
def test_garbage_collection_of(block, level, limit, is_kept, monkeypatch):
    monkeypatch.setattr(repeats, "MAX_LASTING_BYTES", limit)
    log, key = collected(block, level)
    assert [record.is_history for record in repeats.starting_records(log.state, key)] == [True] * is_kept


@cases("days, is_kept, count", before_the_date=(6, False, 0), at_the_date=(7, False, 1), of_a_kept_run=(8, True, 0))
def test_the_expiry_of_an_upload(days, is_kept, count):
    log, _ = collected(run_blocks.script(), is_kept=is_kept)
    assert len(list(expired_uploads(log.state, HistoryPolicy(), days * DAY))) == count
