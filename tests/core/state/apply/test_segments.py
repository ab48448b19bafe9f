"""The commands of segments keep every reference, and reject what the leader has decided on an outdated index."""

import pytest
from msgspec.structs import replace

from orch.core.state.run_data import stored
from orch.model.command import StateRestore
from orch.model.errors import ChunksMissing, PreconditionFailed
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.run_data.segments import INDEX_SPACE, STRIDE, Segment, SegmentCreate, SegmentsMark, Use, pack_sizes
from orch.model.run_data.spans import pack_spans
from orch.model.run_data.stored import GARBAGE, ChunksReserve, DataCommit, DataRecord, DataSweep
from orch.model.tenants.security import Namespace
from tests.support.cases import cases
from tests.support.given_state import after, store_of
from tests.support.snapshots import saved, upload

SMALL, MEDIUM, LARGE = STRIDE, STRIDE + 1, STRIDE + 2
"""The addresses of the members of segment 1, which have 1, 10 and 100 bytes."""


def digest(size):
    return bytes([size]) * 32


class Index:
    """Drives a store with the commands of run data. A chunk is known by its size."""

    def __init__(self):
        self.store = store_of(Namespace(name="team"))
        self.space = stored.space_of(self.state, "default")

    @property
    def state(self):
        return self.store.snapshot()

    def apply(self, command):
        try:
            after(self.store, command)
        finally:
            self.store.validate()

    def reserve(self, *sizes, **fields):
        fields = {"space": self.space, "layout": stored.layout(self.state, self.space), **fields}
        self.apply(ChunksReserve(chunks=tuple((digest(size), size) for size in sizes), incarnation="i", **fields))

    def commit(self, name, *, rows=(), members=(), job_id="j", namespace="default", checked_index=None):
        record = DataRecord(
            name=name,
            namespace=namespace,
            job_id=job_id,
            space=stored.space_of(self.state, namespace),
            needs=b"".join(map(digest, rows)),
            spans=pack_spans((address, 1) for address in members) or None,
        )
        self.apply(DataCommit(records=(record,), checked_index=checked_index or self.store.index))

    def drop(self, name):
        self.sweep(records=(("default", "j", 0, name),))

    def sweep(self, **fields):
        self.apply(DataSweep(**{"decided_index": self.store.index, **fields}))

    def mark(self, condition, **fields):
        self.apply(SegmentsMark(**{"ids": (1,), "checked_index": self.store.index, **fields}, condition=condition))

    def creation(self, segment_id, sources):
        """`sources` has the old places of each member, by the member's size."""
        self.reserve(200 + segment_id, space=INDEX_SPACE, layout=0)
        sizes = pack_sizes(list(sources))
        rows = (place for places in sources.values() for place in places if isinstance(place, bytes))
        return SegmentCreate(
            segment=Segment(id=segment_id, space=self.space, digest=digest(200 + segment_id), packed_sizes=sizes),
            sources=tuple(sources.values()),
            incarnations=tuple((row, "i") for row in rows),
            records=tuple(stored.records(self.state)),
            checked_index=self.store.index,
        )

    def fold(self, *sizes, segment_id=1):
        self.apply(self.creation(segment_id, {size: (digest(size),) for size in sizes}))

    def restore(self, snapshot):
        self.apply(StateRestore(upload_id="u", parts=upload(snapshot, into=self.store, size=1 << 20)))

    def segment(self, segment_id=1):
        return stored.segments(self.state)[segment_id]

    def uses(self, segment_id=1):
        return self.segment(segment_id).uses(-1)

    def usage(self):
        """With and without history."""
        return tuple(stored.usage(self.state, with_history=flag)["default"] for flag in (True, False))

    def index_row(self, segment_id=1):
        return stored.chunks(self.state)[INDEX_SPACE, digest(200 + segment_id)]


@pytest.fixture
def index():
    """The record `a` needs the small member of segment 1, and the other two members are an unfinished upload."""
    index = Index()
    index.reserve(1, 10, 100)
    index.commit("a", rows=[1])
    index.fold(1, 10, 100)
    return index


def test_a_segment_takes_over_the_references_and_the_times_of_its_rows():
    index = Index()
    index.sweep(seconds=5)
    index.reserve(1, 10, 100)
    index.reserve(50, pin=True)
    index.reserve(7)
    index.commit("a", rows=[1, 10])
    index.commit("log", rows=[10, 100], job_id=key_of(HISTORY_OWNER))
    index.apply(replace(index.creation(1, {size: (digest(size),) for size in (1, 10, 100, 50)}), garbage=("old",)))
    assert index.uses() == {
        SMALL: Use(references=1, live_references=1),
        MEDIUM: Use(references=2, live_references=1),
        LARGE: Use(references=1),
        LARGE + 1: Use(idle_clock=5, pin_clock=5),
    }
    assert index.usage() == (111, 11)
    assert set(stored.chunks(index.state)) == {(index.space, digest(7)), index.segment().index_key}
    assert [chunk.size for chunk in index.state.unfinished_chunks(index.space)] == [7]
    assert index.state.unfinished_bytes(index.space) == 7
    assert list(index.state.rows(GARBAGE)) == ["old"]
    assert stored.layout(index.state, index.space) == index.segment().modify_index == index.store.index
    assert index.state.data_segments(index.space) == (index.segment(),)


@cases(
    "change",
    id_in_use=lambda command: replace(command, segment=replace(command.segment, id=1)),
    deleted_index_object=lambda command: replace(command, segment=replace(command.segment, digest=digest(9))),
    deleted_row=lambda command: replace(command, incarnations=((digest(9), "i"),)),
    row_that_was_sent_again=lambda command: replace(command, incarnations=((digest(7), "earlier"),)),
    deleted_segment=lambda command: replace(command, sources=((9 * STRIDE,), (digest(7),))),
    deleted_member=lambda command: replace(command, sources=((LARGE + 1,), (digest(7),))),
    segment_that_was_marked_since=lambda command: replace(command, checked_index=1),
    record_that_the_leader_has_missed=lambda command: replace(command, records=()),
)
def test_a_new_segment_is_rejected_for(index, change):
    index.reserve(7)
    index.mark("restored")
    command = index.creation(2, {1: (SMALL,), 7: (digest(7),)})
    with pytest.raises(PreconditionFailed, match="try again"):
        index.apply(change(command))
    assert list(stored.segments(index.state)) == [1]
    index.apply(replace(command, checked_index=index.segment().restore_index))
    assert (list(index.uses()), len(index.uses(2))) == ([MEDIUM, LARGE], 2)


def test_a_new_segment_leaves_deleted_records_and_those_of_other_namespaces_alone():
    index = Index()
    index.reserve(1)
    index.reserve(1, space=stored.space_of(index.state, "team"))
    index.commit("a", rows=[1])
    index.commit("a", rows=[1], namespace="team")
    command = index.creation(1, {1: (digest(1),)})
    index.apply(replace(command, records=(*command.records, *command.records, ("default", "j", 0, "deleted"))))
    assert {key[0]: bool(record.spans) for key, record in stored.records(index.state).items()} == {
        "default": True,
        "team": False,
    }


@cases(
    "job_id, before, live_references", live_twin=("j", (2, 2), 2), twin_in_history=(key_of(HISTORY_OWNER), (2, 1), 1)
)
def test_merged_twins_count_once(index, job_id, before, live_references):
    index.sweep(seconds=3)
    index.reserve(1, pin=True)
    index.commit("b", rows=[1], job_id=job_id)
    assert index.usage() == before
    index.apply(index.creation(2, {1: (SMALL, digest(1))}))
    assert index.uses(2) == {2 * STRIDE: Use(references=2, live_references=live_references, pin_clock=3)}
    assert index.usage() == (1, 1)


def test_unused_twins_keep_the_first_hold_and_the_later_times(index):
    index.reserve(members=(SMALL,), pin=True)
    index.drop("a")
    index.sweep(seconds=3)
    index.reserve(1, pin=True)
    index.apply(index.creation(2, {1: (SMALL, digest(1))}))
    assert index.uses(2) == {2 * STRIDE: Use(hold="discarded", idle_clock=3, pin_clock=3)}


def test_records_add_and_remove_the_bytes_that_only_they_need(index):
    assert index.state.unfinished_bytes(index.space) == 110
    index.commit("b", members=[SMALL, MEDIUM])
    assert (index.usage(), index.segment().checked_mask) == ((11, 11), 0b011)
    index.commit("log", members=[LARGE], job_id=key_of(HISTORY_OWNER))
    assert (index.usage(), index.state.unfinished_bytes(index.space)) == ((111, 11), 0)
    index.sweep(seconds=9)
    index.drop("b")
    assert (index.usage(), index.segment().modify_index) == ((101, 1), index.store.index)
    assert index.uses()[MEDIUM] == Use(hold="discarded", idle_clock=9)


def lose_and_find(index):
    index.mark("lost")
    index.mark("")


@cases(
    "step, fields",
    deleted_segment=(None, {"members": [2 * STRIDE]}),
    deleted_member=(lambda index: index.sweep(members=((MEDIUM, ""),)), {"members": [SMALL, MEDIUM]}),
    segment_of_another_namespace=(None, {"members": [SMALL], "namespace": "team"}),
    lost_segment=(lambda index: index.mark("lost"), {"members": [SMALL]}),
    check_before_a_loss=(lose_and_find, {"members": [SMALL], "checked_index": 1}),
    row_that_may_have_a_twin=(lambda index: (index.reserve(7), index.mark("restored")), {"rows": [7]}),
)
def test_a_commit_is_rejected_for(index, step, fields):
    if step:
        step(index)
    with pytest.raises(ChunksMissing, match="send the data again"):
        index.commit("b", **fields)


def test_a_commit_needs_no_newer_check_than_the_last_loss_and_none_without_chunks(index):
    lose_and_find(index)
    index.commit("b", members=[SMALL], checked_index=index.segment().restore_index)
    index.mark("restored")
    index.commit("empty")
    assert [key[3] for key in stored.records(index.state)] == ["a", "b", "empty"]


def test_a_reservation_renews_only_its_members_and_keeps_an_earlier_pin(index):
    index.drop("a")
    index.sweep(seconds=2)
    index.reserve(members=(SMALL,), pin=True)
    index.sweep(seconds=2)
    index.reserve(members=(SMALL, MEDIUM, 9 * STRIDE))
    assert index.uses() == {SMALL: Use(idle_clock=4, pin_clock=2), MEDIUM: Use(idle_clock=4), LARGE: Use()}
    assert index.segment().modify_index == index.store.index


def test_a_reservation_needs_the_current_layout_and_a_space_without_twins(index):
    with pytest.raises(PreconditionFailed):
        index.reserve(7, layout=0)
    index.mark("restored")
    with pytest.raises(PreconditionFailed):
        index.reserve(7)


def test_a_sweep_deletes_only_the_chosen_unused_members_and_queues_their_objects(index):
    index.sweep(members=((SMALL, "used"), (MEDIUM, "unused"), (9 * STRIDE, "of no segment")))
    index.sweep(members=((MEDIUM, "again"),))
    assert (list(index.uses()), list(index.state.rows(GARBAGE))) == ([SMALL, LARGE], ["unused"])


def test_a_sweep_spares_a_segment_that_was_used_since_the_decision_or_may_have_twins(index):
    index.sweep(members=((MEDIUM, "m"),), decided_index=index.segment().modify_index - 1)
    index.mark("restored")
    index.sweep(members=((MEDIUM, "m"),))
    assert (len(index.uses()), list(index.state.rows(GARBAGE))) == (3, [])


def test_the_last_member_takes_its_segment_along_and_the_last_segment_the_layout(index):
    index.reserve(7)
    index.fold(7, segment_id=2)
    index.sweep(members=((2 * STRIDE, ""),), seconds=4)
    row = index.index_row(2)
    assert (row.references, row.hold, row.idle_clock, row.modify_index) == (0, "discarded", 4, index.store.index)
    assert stored.layout(index.state, index.space)
    index.drop("a")
    index.sweep(members=((SMALL, ""), (MEDIUM, ""), (LARGE, "")))
    assert not stored.layout(index.state, index.space)
    assert not stored.segments(index.state) and not index.state.rows(GARBAGE)


def test_a_mark_forgets_the_checks_and_outdates_earlier_marks(index):
    index.commit("b", members=[SMALL])
    index.mark("")
    assert (index.segment().checked_mask, index.segment().restore_index) == (1, 0)
    index.mark("lost", ids=(9, 1))
    lost_at = index.store.index
    index.mark("", checked_index=lost_at - 1)
    segment = index.segment()
    assert (segment.condition, segment.checked_mask, segment.restore_index) == ("lost", 0, lost_at)
    assert stored.layout(index.state, index.space) == lost_at
    index.mark("", checked_index=lost_at)
    assert index.segment().condition == ""


def test_a_restore_pins_the_members_that_the_cluster_had(index):
    index.commit("b", members=[SMALL])
    snapshot = saved(index.store)
    index.sweep(members=((LARGE, ""),), seconds=4)
    index.reserve(7, 8)
    index.commit("c", rows=[7])
    index.fold(7, 8, segment_id=2)
    index.restore(snapshot)
    now = stored.clock(index.state)
    assert [use.pin_clock for _, use in sorted(index.uses().items())] == [now, now, None]
    assert index.uses(2)[2 * STRIDE + 1] == Use(hold="upload", idle_clock=now, pin_clock=now)
    for segment in stored.segments(index.state).values():
        assert (segment.condition, segment.checked_mask, segment.restore_index) == ("restored", 0, index.store.index)


def test_a_restore_of_a_snapshot_without_chunks_keeps_the_segments_usable(index):
    index.restore(saved(store_of(Namespace(name="team"), cluster_id="other")))
    now = stored.clock(index.state)
    assert index.segment().condition == ""
    assert index.uses()[SMALL] == Use(hold="collected", idle_clock=now, pin_clock=now)


@cases("is_in_bucket, condition", on_the_servers=(False, "restored"), in_a_bucket=(True, ""))
def test_a_segment_that_only_the_snapshot_has(is_in_bucket, condition):
    earlier, index = Index(), Index()
    earlier.reserve(1)
    command = earlier.creation(1, {1: (digest(1),)})
    earlier.apply(replace(command, segment=replace(command.segment, is_in_bucket=is_in_bucket)))
    index.restore(saved(earlier.store))
    assert index.segment().condition == condition


@cases("condition, is_deleted", space_without_twins=("", True), restored_segment=("restored", False))
def test_a_sweep_of_an_unused_row_beside_a(index, condition, is_deleted):
    index.reserve(5)
    index.mark(condition)
    index.sweep(chunks=((index.space, digest(5)),))
    assert ((index.space, digest(5)) not in stored.chunks(index.state)) == is_deleted


def test_the_size_of_records_counts_each_row_and_each_member_once(index):
    index.reserve(5)
    index.commit("b", members=[SMALL, MEDIUM])
    index.commit("c", members=[LARGE])
    for name in "de":
        index.commit(name, rows=[5])
    records = list(stored.records(index.state).values())
    assert stored.size_of(index.state, records) == 116
    assert stored.size_in({}, {}, records) == 0


def test_unfinished_rows_and_members_count_for_their_own_namespace(index):
    index.reserve(5)
    index.reserve(7, space=stored.space_of(index.state, "team"), layout=0)
    assert stored.unfinished_usage(index.state) == {"default": 115, "team": 7}
    assert [chunk.size for chunk in index.state.unfinished_chunks(index.space)] == [5]


@cases("rows", segment=[Segment(id=1, space="s", digest=b"d", packed_sizes=b"", is_in_bucket=True)], none=[])
def test_the_bucket_is_in_use_with_a(rows):
    assert stored.uses_bucket(store_of(*rows).snapshot()) == bool(rows)
