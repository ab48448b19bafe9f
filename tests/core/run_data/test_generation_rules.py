"""Single rules of taking a generation, one row each: after an exit, in a scan, and in a round of a gang."""

import msgspec
from msgspec.structs import replace

from orch.core.run_data import lineage
from orch.core.run_data.cuts import Coordinator
from orch.core.run_data.lineage import UNDECLARED, Lineage, Moment, Stop, tree_digest
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.core.run_data.pacing import Pacer, Timing
from orch.core.run_data.protocol import CutReport, Stage
from orch.core.run_data.saves import Activity, GoodFiles, Observation, Probe
from orch.core.run_data.tree import Baseline, Paths, Status, ancestors
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Part
from tests.support.cases import cases

OLD, SHORT = Status(size=10_000), Status(size=10, mtime_ns=1, ctime_ns=1)
SUSPECT = Lineage(suspicion="earlier", awaited=((b"a",),))


@cases(
    "files",
    deleted_upload=({FileRole.DELETED: (Entry(b"b"),)}),
    edited_upload=({FileRole.UNDECLARED: (Entry(b"b", uploaded_digest=b"x"),)}),
    other_content=({FileRole.WRITTEN: (Entry(b"a", digest=b"x"),)}),
    other_link_target=({FileRole.WRITTEN: (Entry(b"a", target=b"x"),)}),
)
def test_files_are_no_repeat_with(files):
    base = Manifest.plain([Entry(b"a")])
    assert tree_digest(base.with_files(files)) != tree_digest(base)


def test_lineage_keeps_the_stored_names_of_release_0_5():
    stored = msgspec.msgpack.encode({"exit": {"objection": "cut off"}})
    assert msgspec.msgpack.decode(stored, type=Lineage).exit.reason_not_to_restore == "cut off"


@cases(
    "before, ending, cut_off, was_stopped, origin, reason, suspicion, awaited",
    clean_exit=(Lineage(declares=True), "deliberate", "", False, "exit", "", "", ()),
    clean_exit_at_a_stop=(Lineage(), "deliberate", "", True, "exit", "", "", ()),
    undeclared_files_at_a_stop=(Lineage(declares=True), "deliberate", "", True, "exit", UNDECLARED, "", ()),
    cut_off_save=(Lineage(), "killed", "torn", False, "failure", "torn", "torn", ((b"w",),)),
    earlier_suspicion=(SUSPECT, "killed", "torn", False, "failure", "torn", "earlier", SUSPECT.awaited),
)
def test_exit(before, ending, cut_off, was_stopped, origin, reason, suspicion, awaited):
    flags = {"was_stopped": was_stopped, "has_answered_stop": False}
    after = lineage.after_exit(before, ending, cut_off, {b"w": SHORT}, {b"w": OLD}, **flags)
    assert (after.exit.origin, after.exit.reason_not_to_restore) == (origin, reason)
    assert (after.suspicion, after.awaited, lineage.started(after, 5).exit) == (suspicion, awaited, None)


def test_suspicion_ends_with_a_declaration_or_with_the_removal_of_the_suspect_files():
    assert lineage.after_declaration(SUSPECT) == Lineage(declares=True)
    assert lineage.after_changes(SUSPECT, {b"other": SHORT}, 50) == Lineage()


def test_one_new_file_answers_a_stop():
    assert lineage.answers_stop(Stop(1, ()), {b"earlier": OLD, b"new": SHORT}, {})


@cases(
    "before, moment, fields",
    restarts=(Lineage(restarts=2), Moment(), {"restarts": 2}),
    uncaptured_files=(Lineage(), Moment(uncaptured="db"), {"uncaptured": "db"}),
    second_failure=(SUSPECT, Moment(has_failed_again=True), {"has_failed_again": True, "suspicion": "earlier"}),
    files_of_a_resumed_run=(
        Lineage(digest=b"d"),
        Moment(reason_not_to_restore="x"),
        {"is_torn": True, "suspicion": "x"},
    ),
    suspect_files_at_a_clean_exit=(
        replace(SUSPECT, base="1", digest=b"d", is_base_torn=True),
        Moment(origin="exit"),
        {"repeats": "1", "is_torn": True, "suspicion": "earlier"},
    ),
)
def test_part_records(before, moment, fields):
    part = lineage.described(Part(), before, moment, b"d")
    assert part == Part(origin=moment.origin, **fields)
    after = lineage.after_commit(before, part, "2", b"d")
    assert part.repeats or (after.base, after.digest, after.base_origin) == ("2", b"d", moment.origin)


def listing(files):
    return dict.fromkeys(ancestors(files), Status(Kind.DIRECTORY)) | files


def scanned(before, after, *, live=(), rank=0):
    """The scan is at second 100, long after the last write. The checkpoint is `c`."""
    activity = Activity(Paths(b"c", (b"out",)), Baseline(listing=listing(before)), rank=rank)
    activity.note_stored(GoodFiles(listing(before), frozenset(live)))
    activity.observe(Observation(listing(after), {}, 100 * 10**9), 100)
    return activity


SHARD, UNFINISHED = b"c/1/__0_0.distcp", {b"c/checkpoint-1/training_args.bin": OLD}


@cases(
    "before, after, options, evidence",
    file_open_at_the_kill=({b"c/w": SHORT}, {b"c/w": OLD}, {}, "c/w may be incomplete"),
    database_that_an_earlier_agent_saw=({b"c/w": OLD}, {b"c/w": SHORT}, {"live": [b"c/w"]}, ""),
    journal_of_a_database=({b"c/w": OLD, b"c/w-wal": OLD}, {b"c/w": OLD, b"c/w-wal": SHORT}, {"live": [b"c/w"]}, ""),
    shards_without_metadata=({}, {SHARD: OLD}, {}, "c/1 lacks .metadata"),
    shards_of_another_rank=({}, {SHARD: OLD}, {"rank": 1}, ""),
    new_empty_directory=({b"c/1/a": OLD}, {b"c/1/a": OLD, b"c/2": Status(Kind.DIRECTORY)}, {}, "c/2 lacks a"),
    new_directory_of_plain_outputs=({b"out/1/a": OLD}, {b"out/1/a": OLD, b"out/2/b": OLD}, {}, ""),
    unchanged_directory=(UNFINISHED, UNFINISHED, {}, ""),
    directory_with_only_a_new_log=(UNFINISHED, UNFINISHED | {b"c/checkpoint-1/a.log": OLD}, {}, ""),
)
def test_evidence_after_a_kill(before, after, options, evidence):
    assert scanned(before, after, **options).cut_off_save("killed", [b"c/w", b"c/w-wal"], 0) == evidence


def test_database_stays_live_at_any_rate_and_delays_nothing():
    def observe(now, files):
        probes = {path: Probe(is_open=True) for path in (b"c/db", b"c/a.log")}
        return activity.observe(Observation(listing(files | {b"c/a.log": OLD}), probes, now * 10**9), now)

    activity = scanned({b"c/db": OLD}, {b"c/db": OLD})
    for now in (100, 160):
        observe(now, {b"c/db": OLD, b"c/db-wal": OLD})
    assert activity.busy_files() == [b"c/db", b"c/db-wal"] and not activity.is_live(b"c/a.log")
    for size in (10**10, 10):
        assert observe(161, {b"c/db": Status(size=size)}) and not activity.save_in_progress(161)


def test_binary_file_is_a_log_after_a_minute_of_slow_growth():
    activity = scanned({b"c/x": OLD}, {b"c/x": OLD})
    for now, is_log in ((100, False), (159, False), (160, True)):
        activity.observe(Observation(listing({b"c/x": Status(size=OLD.size + now)}), {}, 0), now)
        assert activity.is_log(b"c/x") == is_log


def test_waiting_ends_when_no_generation_is_wanted():
    pacer, activity = Pacer(Timing()), scanned({}, {})
    for now, is_wanted in ((0, True), (1000, False)):
        pacer.update(activity, now, is_wanted=is_wanted)
    assert not pacer.is_forced and not pacer.is_overdue(1000)


def test_only_the_lowest_running_rank_repeats_the_record_of_an_exit():
    def record(rank, number):
        part = Part(number=number, rank=rank, ranks=3, is_final=number == FINAL_NUMBER)
        return DataRecord(name=part.name, part=part)

    def report(rank, stage=Stage.WAITING, number=0):
        part = Part(number=number, rank=rank, ranks=3)
        state = CutReport(job=("", ""), part=part, stage=stage, is_ready=True, is_due=True)
        return coordinator.report(state, records, now=0)

    coordinator = Coordinator()
    records = [DataRecord(name="blob"), record(0, FINAL_NUMBER), *(record(at % 3, 1 + at // 3) for at in range(6))]
    assert (report(1).awaited_rank, report(2).number, report(2).stored_number) == (2, 3, 2)
    orders = [report(rank, Stage.CONFIRMED, 3) for rank in (1, 2, 1)]
    assert [[record.name for record in order.repeated] for order in orders] == [[], [], [record(0, 3).name]]
