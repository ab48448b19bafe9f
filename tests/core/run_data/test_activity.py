"""What successive listings say about single files. The checkpoint is `c`, and the output is `out`."""

import pytest

from orch.core.run_data import saves
from orch.core.run_data.manifest import Kind
from orch.core.run_data.saves import Activity, GoodFiles, Observation, Probe
from orch.core.run_data.tree import Baseline, Paths, Status, ancestors

OLD = Status(size=10, inode=5, mtime_ns=5)
NEW = Status(size=20, inode=5, mtime_ns=6, ctime_ns=97 * 10**9)


def with_directories(files, ctime_ns=0):
    return dict.fromkeys(ancestors([*files, b"c/", b"out/"]), Status(Kind.DIRECTORY, ctime_ns=ctime_ns)) | files


def starting_with(files, **place):
    return Activity(Paths(b"c", (b"out",)), Baseline(listing=with_directories(files)), **place)


def observe(activity, files, now=100, **probe):
    probes = dict.fromkeys(files, Probe(**probe)) if probe else {}
    return activity.observe(Observation(with_directories(files, NEW.ctime_ns), probes, int(now * 10**9)), now)


@pytest.mark.parametrize(
    ("before", "after", "is_steady"),
    [
        ({b"c/w": OLD}, {b"c/w": OLD}, True),
        ({b"c/a.log": OLD}, {b"c/a.log": NEW}, True),
        ({}, {b"out/plot": NEW}, True),
        ({}, {b"out/plot": NEW, b"out/last.ckpt": NEW}, False),
        ({}, {b"c/w": NEW}, False),
        ({b"out/plot": OLD}, {b"out/plot": NEW}, False),
        ({b"c/w": OLD}, {}, False),
    ],
)
def test_only_logs_and_new_outputs_leave_a_listing_valid(before, after, is_steady):
    activity = starting_with(before)
    assert observe(activity, after) == is_steady
    assert activity.changed_at == (float("-inf") if is_steady else 97)
    seen = Observation(with_directories(after), {}, 0)
    assert starting_with(before).observe(seen, 0, allow_new=True) == (is_steady or not before)


@pytest.mark.parametrize(
    ("size", "inode", "mtime_ns", "probe", "is_log"),
    [
        (11, 5, 6, {}, True),
        (11, 5, 6, {"is_appended": True}, True),
        (11, 5, 6, {"is_text": True}, False),
        (11, 4, 5, {}, False),
        (11, 6, 5, {}, False),
        (9, 5, 5, {}, False),
        (10, 5, 4, {}, False),
        (10, 5, 6, {}, False),
        (10, 5, 5, {}, True),
    ],
)
def test_a_log_only_grows_in_place(size, inode, mtime_ns, probe, is_log):
    activity = starting_with({b"c/a.log": OLD})
    observe(activity, {b"c/a.log": Status(size=size, inode=inode, mtime_ns=mtime_ns, ctime_ns=9)}, **probe)
    assert activity.is_log(b"c/a.log") == is_log
    observe(activity, {})
    assert activity.is_log(b"c/a.log")


@pytest.mark.parametrize("probe", [{}, {"is_appended": True}, {"is_appended": True, "is_text": True}])
def test_text_is_a_log_once_the_file_has_grown_twice(probe):
    activity = starting_with({b"c/x": OLD})
    for size in (11, 12):
        assert not activity.is_log(b"c/x")
        observe(activity, {b"c/x": Status(size=size, inode=5)}, **probe)
    assert activity.is_log(b"c/x") == ("is_text" in probe)


@pytest.mark.parametrize(("late", "rate", "is_live"), [(-1, 0, False), (0, 0.99, True), (0, 1, False), (1, 0, True)])
def test_a_file_that_stays_open_and_grows_slowly_is_a_database(late, rate, is_live):
    activity, seconds = starting_with({}), saves.LONG_SECONDS + late
    observe(activity, {b"c/db": Status(size=10**9)}, is_open=True)
    grown = Status(size=10**9 + int(rate * seconds * saves.SLOW_BYTES_PER_SECOND))
    observe(activity, {b"c/db": grown}, 100 + seconds, is_open=True)
    assert list(map(activity.is_live, (b"c/db", b"c/db-wal", b"c/db2"))) == [is_live, is_live, False]
    observe(activity, {b"c/db": grown}, 200)
    assert not activity.has_writers and activity.good_files.live == ({b"c/db"} if is_live else set())
    observe(activity, {}, 201)
    assert not activity.good_files.live


def test_which_open_files_are_busy_and_which_may_belong_to_a_save():
    activity = starting_with({b"out/stored": NEW})
    for status in (OLD, NEW):
        growing = dict.fromkeys((b"c/w", b"c/a.log", b"out/video"), status)
        observe(activity, growing | {b"out/stored": NEW, b"out/db": NEW}, is_open=True, is_appended=True)
    assert activity.busy_files() == [b"c/w", b"out/stored", b"out/db"]
    assert activity.being_written() == list(activity.saves(activity.listing)) == [b"c/w", b"out/stored"]
    assert activity.save_in_progress(100) == "c/w is open for writing"


@pytest.mark.parametrize(("place", "is_compared"), [({}, True), ({"ranks": 2}, False)])
def test_a_rank_of_a_gang_compares_a_save_only_with_its_own_saves(place, is_compared):
    files = dict.fromkeys((b"c/9/model", b"c/9/optimizer", b"c/9/a.log"), OLD)
    activity = starting_with(files, **place)
    observe(activity, files | {b"c/10/model": NEW})
    assert activity.save_in_progress(100) == "c/10 lacks optimizer" * is_compared
    observe(activity, files | dict.fromkeys((b"c/10/model", b"c/10/optimizer", b"c/11/model"), NEW))
    evidence = [activity.save_in_progress(97 + saves.ABANDONED_SECONDS + late) for late in (-1, 0, 1)]
    assert evidence == ["c/11 lacks optimizer", "", ""]


@pytest.mark.parametrize(("more", "is_short"), [(-1, True), (0, False), (1, False)])
def test_a_save_may_be_somewhat_shorter_than_the_smallest_earlier_save(more, is_short):
    activity = starting_with({})
    activity.note_stored(GoodFiles({b"c/w1": Status(size=100_000), b"c/w2": Status(size=200_000)}))
    observe(activity, {b"c/w3": Status(size=90_000 - saves.SHRINKAGE_BYTES + more)})
    assert activity.save_in_progress(100) == "c/w3 is shorter than in the earlier saves" * is_short


def test_a_rewrite_or_a_deletion_ends_what_the_growth_of_a_file_has_shown():
    for interruption in ({b"c/x": Status(size=5, inode=5)}, {}):
        activity = starting_with({b"c/x": OLD})
        observe(activity, {b"c/x": Status(size=11, inode=5)}, is_appended=True, is_text=True)
        observe(activity, interruption)
        for size in (5, 6):
            observe(activity, {b"c/x": Status(size=size, inode=5)}, is_appended=True, is_text=True)
        assert not activity.is_log(b"c/x")


def test_a_file_with_the_name_of_a_log_is_a_log_again_when_it_grows_after_its_rotation():
    activity = starting_with({b"c/a.log": OLD})
    for size in (1, 2):
        observe(activity, {b"c/a.log": Status(size=size, inode=6)})
    assert activity.is_log(b"c/a.log")


def test_the_deletion_of_a_whole_declared_directory_is_a_change():
    assert not starting_with({b"c/w": OLD}).observe(Observation({}, {}, 0), 100)


def test_the_smallest_earlier_save_counts_wherever_it_is_listed():
    activity = starting_with({b"c/w1": Status(size=200_000), b"c/w2": Status(size=100_000)})
    observe(activity, {b"c/w3": Status(size=100_000)})
    assert activity.save_in_progress(100) == ""


@pytest.mark.parametrize(("ending", "evidence"), [("killed", "c/w2 is incomplete"), ("failed", "")])
def test_a_short_new_file_is_cut_off_only_by_a_kill_just_after_its_last_write(ending, evidence):
    activity = starting_with({b"c/w1": Status(size=100)})
    observe(activity, {b"c/w2": NEW}, 97.5)
    assert activity.cut_off_save(ending, (), 0) == evidence


@pytest.mark.parametrize(
    ("name", "is_log"),
    [(b"c/train_log", True), (b"c/log", True), (b"c/run-logs.txt", True), (b"c/a.jsonl", True), (b"c/catalog", False)],
)
def test_a_log_by_its_name(name, is_log):
    assert starting_with({}).is_log(name) == is_log


def test_a_save_is_compared_with_the_newest_good_generation():
    activity = starting_with({b"c/w": Status(size=100_000)})
    observe(activity, {b"c/w": OLD})
    assert "is shorter" in activity.save_in_progress(100)
    activity.note_stored(GoodFiles(activity.listing))
    observe(activity, {b"c/w": NEW})
    assert activity.save_in_progress(100) == ""


def test_a_deletion_ends_the_knowledge_that_a_file_is_replaced_as_a_whole():
    activity, replaced = starting_with({b"c/w": OLD}), Status(size=20, inode=6)
    observe(activity, {b"c/w": replaced})
    assert activity.cut_off_save("killed", [b"c/w"], 0) == ""
    for files in ({}, {b"c/w": replaced}):
        observe(activity, files)
    assert activity.cut_off_save("killed", [b"c/w"], 0) == "c/w may be incomplete"


def test_a_save_needs_only_the_files_that_every_earlier_save_has():
    files = dict.fromkeys((b"c/1/model", b"c/1/best", b"c/2/model"), OLD)
    activity = starting_with(files)
    observe(activity, files | {b"c/3/model": NEW})
    assert activity.save_in_progress(100) == ""
