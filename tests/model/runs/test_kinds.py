"""What a job's metadata and its ID say about the kind of a run."""

from orch.model.run_data.names import INPUT_KEY
from orch.model.runs import arrays, listing, stalls
from orch.model.runs.calls import ARRAY_KEY, CALLS_KEY, KEEP_WARM_KEY
from tests.support.cases import cases
from tests.support.state_commands import make_job


@cases(
    "meta, has_items, count, keeps_worker",
    script=({}, False, 0, False),
    single_call=({CALLS_KEY: "1"}, False, 0, False),
    map=({CALLS_KEY: "2"}, True, 2, False),
    array_of_one_item=({ARRAY_KEY: "7", CALLS_KEY: "1"}, True, 1, False),
    kept_worker=({KEEP_WARM_KEY: "60", CALLS_KEY: "0"}, True, 0, True),
    count_that_is_no_number=({CALLS_KEY: "-2"}, True, 0, False),
    count_that_no_run_has=({CALLS_KEY: "1" * 10}, True, 0, False),
)
def test_items_of_a(meta, has_items, count, keeps_worker):
    job = make_job(kind="batch", Meta={INPUT_KEY: "1", **meta})
    assert (arrays.has_items(job), arrays.item_count(job), arrays.keeps_worker(job)) == (has_items, count, keeps_worker)
    assert stalls.is_watched(job) != has_items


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


def test_lists_have_plain_words_for_statuses():
    statuses = ("complete", "waiting", "pending", "infeasible", "dead", "running")
    plain = ["succeeded", "queued", "queued", "cannot fit", "finished", "running"]
    assert list(map(listing.plain_state, statuses)) == plain
