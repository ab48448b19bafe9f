"""What a job's block and its ID say about the kind of a run."""

from orch.model.runs import kinds, listing, run_json, stalls
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.state_commands import make_job


@cases(
    "options, calls, items, is_watched",
    script=(run_blocks.script(), None, None, True),
    shell=(run_blocks.shell(), None, None, False),
    single_call=(run_blocks.function(1, FetchesUpload=False), 1, None, True),
    map=(run_blocks.function(2, FetchesUpload=False), 2, 2, False),
    array_of_one_item=(run_blocks.array(1), 1, 1, False),
    kept_worker=(run_blocks.kept_worker(FetchesUpload=False), 0, 0, False),
    job_without_a_block=({}, None, None, False),
)
def test_calls_and_items_of_a(options, calls, items, is_watched):
    job = make_job(kind="batch", Orch=options)
    assert kinds.call_count(job) == run_json.calls_of(job.to_json()) == calls
    assert (kinds.has_items(job), kinds.item_count(job)) == (items is not None, items or 0)
    assert kinds.keeps_worker(job) == (calls == 0)
    assert stalls.is_watched(job) == is_watched


@cases(
    "job_id, is_run",
    run=("train-0123456789ab", True),
    plain_name=("train", False),
    short_suffix=("train-0123456789a", False),
    child_of_a_run=("train-0123456789ab/periodic-1", False),
)
def test_id_of_a(job_id, is_run):
    assert listing.is_run_id(job_id) == is_run


@cases(
    "job_id, name, word, is_named",
    file_of_a_job_that_is_no_run=("train", "train", "train.py", False),
    other_file=("train-0123456789ab", "train-0123456789ab", "train.txt", False),
    shell_script=("train-0123456789ab", "train-0123456789ab", "train.sh", True),
    pattern_of_the_stem=("train-0123456789ab", "train-0123456789ab", "t???n", True),
)
def test_naming_by_a(job_id, name, word, is_named):
    assert listing.is_named(job_id, name, word) == is_named


@cases(
    "word, may_be",
    name_with_other_characters=("lr=0.1", True),
    pattern=("lr-*", True),
    other_name=("lr=0.2", False),
)
def test_a_collected_run_and_a(word, may_be):
    assert listing.may_be_named("lr-0-1-0123456789ab", word) == may_be
