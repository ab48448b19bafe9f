"""What a part says about its files, and what a restore takes from that."""

import pytest
from msgspec.structs import replace

from orch.core.run_data import lineage
from orch.core.run_data.lineage import Lineage, Moment, tree_digest
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.core.run_data.tree import Status
from orch.model.run_data.generations import generation_id
from orch.model.run_data.stored import DataRecord, Part


@pytest.mark.parametrize("kind", Kind)
def test_the_digest_of_a_tree_ignores_packing_and_the_times_of_directories(kind):
    def digest(*others, **fields):
        return tree_digest(Manifest(files={FileRole.WRITTEN: (*others, Entry(b"a", kind, **fields))}, checkpoint=b"c"))

    assert digest() == digest(Entry(b"c", Kind.DIRECTORY), chunks=b"other", offset=1)
    assert digest(mode=0) != digest() != digest(Entry(b"c/w"))
    assert (digest() == digest(mtime_ns=1)) == (kind is Kind.DIRECTORY)


@pytest.mark.parametrize("is_own", [False, True])
@pytest.mark.parametrize("declares", [False, True])
def test_another_run_inherits_the_suspicion_but_not_the_declarations(is_own, declares):
    generation = (DataRecord(name="g", index=7, part=Part(suspicion="torn", origin="failure")),)
    state = lineage.restored(generation, Manifest(declares=declares), is_own=is_own)
    assert (bool(state.base), state.declares, state.suspicion) == (is_own, is_own and declares, "torn")


@pytest.mark.parametrize(
    ("ranks", "digest", "is_new"), [(1, b"b", False), (2, b"b", True), (1, b"a", True), (1, b"c", True)]
)
def test_a_cut_off_does_not_taint_the_unchanged_files_of_a_single_task(ranks, digest, is_new):
    before = Lineage(base="1", digest=b"b")
    part = lineage.described(
        Part(ranks=ranks), before, Moment(reason_not_to_restore="cut off", has_answered_stop=True), digest
    )
    assert (part.is_torn, part.suspicion, part.has_answered_stop) == (is_new, "cut off" * is_new, ranks > 1)
    assert lineage.after_commit(before, part, "2", digest).base == ("2" if is_new else "1")
    assert lineage.described(Part(ranks=ranks), Lineage(), Moment(), digest) == Part(ranks=ranks, origin="running")


@pytest.mark.parametrize("has_saved", [False, True])
@pytest.mark.parametrize("ending", ["failed", "signalled", "killed", "unobserved"])
def test_only_a_rank_that_exits_by_itself_answers_a_stop(ending, has_saved):
    state = lineage.after_exit(Lineage(), ending, "", {}, {}, was_stopped=True, has_answered_stop=has_saved)
    assert state.exit.has_answered_stop == (has_saved and ending in ("failed", "signalled"))


def test_progress_counts_from_the_first_change_of_this_start():
    suspect = Lineage(suspicion="torn", awaited=((b"w",),), first_change_ns=1, is_exit_stored=True)
    state = lineage.started(suspect, 100)
    assert state == replace(suspect, started_ns=100, first_change_ns=0, is_exit_stored=False)
    saves = {b"w": Status(), b"a": Status(ctime_ns=101)}
    later = [lineage.after_changes(state, saves | {b"b": Status(ctime_ns=time)}, 50) for time in (150, 151, 203)]
    assert [one.suspicion for one in later] == ["torn", "", ""]


def test_a_restore_takes_all_that_the_generation_says_about_its_files():
    generation = (DataRecord(name="g", part=Part(suspicion="cut off", origin="failure", is_torn=True)),)
    manifest = Manifest(files={FileRole.WRITTEN: (Entry(b"w"),)}, awaited=((b"w",),))
    assert lineage.restored(generation, manifest, is_own=True) == Lineage(
        base=generation_id(generation),
        digest=tree_digest(manifest),
        base_origin="failure",
        is_base_torn=True,
        suspicion="cut off",
        awaited=manifest.awaited,
    )


def test_a_running_generation_stores_no_exit_and_the_first_start_is_no_restart():
    assert not lineage.after_commit(Lineage(is_exit_stored=True), Part(), "1", b"").is_exit_stored
    assert lineage.after_commit(Lineage(), Part(is_torn=True), "1", b"").is_base_torn
    assert lineage.started(Lineage(), 5).restarts == 0


def test_the_digest_of_a_tree_ignores_order_but_no_new_file():
    a, b = Entry(b"a"), Entry(b"b")
    first = Manifest(files={FileRole.WRITTEN: (a, b), FileRole.DELETED: (a, b)})
    assert tree_digest(first) == tree_digest(Manifest(files={FileRole.WRITTEN: (b, a), FileRole.DELETED: (b, a)}))
    assert tree_digest(first) != tree_digest(
        Manifest(files={FileRole.WRITTEN: (a, b), FileRole.DELETED: (a, b), FileRole.UNDECLARED: (Entry(b"new"),)})
    )
