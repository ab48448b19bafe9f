"""The names of records and objects, and the members of segments."""

import pytest

from orch.model.run_data import spans
from orch.model.run_data.segments import STRIDE, Cohort, Segment, Use, pack_sizes
from orch.model.run_data.stored import Chunk, Content, DataRecord, key_in, namespace_of, release_in
from tests.support.cases import cases


@pytest.mark.parametrize("name", ["input.manifest", f"packages.{'a' * 16}", f"input.{'a' * 17}"])
def test_only_the_upload_of_a_release_names_a_release(name):
    assert (release_in(name), release_in(f"input.{'a' * 16}")) == ("", "a" * 16)


def test_a_namespace_may_have_dashes():
    chunk = Chunk(space="12-a-b", digest=bytes(32), size=1, incarnation="i")
    assert (namespace_of(chunk.space), key_in(chunk.name)) == ("a-b", chunk.key)


@cases(
    "fields, is_unfinished",
    reserved=({}, True),
    used=({"references": 1}, False),
    discarded=({"hold": "discarded"}, False),
    pinned_at_clock_0=({"pin_clock": 0}, False),
)
def test_whether_a_row_or_a_member_is_unfinished(fields, is_unfinished):
    row = Chunk(space="", digest=b"", size=1, incarnation="", **fields)
    assert row.is_unfinished == Use(**fields).is_unfinished == is_unfinished


def test_any_kind_of_place_gives_a_record_chunks():
    places = [{}, {"content": Content(chunks=bytes(32))}, {"needs": bytes(32)}, {"spans": bytes(12)}]
    assert [DataRecord(name="", **fields).has_chunks for fields in places] == [False, True, True, True]


def test_a_segment_counts_whole_and_partial_cohorts_by_their_use():
    cohorts = (
        Cohort(use=Use(references=1, is_checked=True), bits=bytes([0b0011]), size=3),
        Cohort(use=Use(references=1), bits=bytes([0b0100]), size=4),
        Cohort(use=Use(), bits=bytes([0b1000]), size=8),
    )
    segment = Segment(id=1, space="", digest=b"", packed_sizes=pack_sizes([1, 2, 4, 8]), cohorts=cohorts)
    assert list(map(segment.size_of, range(16))) == list(range(16))
    assert (segment.checked_mask, segment.used_mask, segment.mask, segment.unfinished_bytes) == (0b11, 0b111, 0b1111, 8)


def test_neighbours_share_a_span_and_a_record_without_members_has_no_spans():
    apart = [(0, 1), (0, 2), (STRIDE, 2), (STRIDE + 2, 1), (STRIDE + 4, 1)]
    assert len(spans.pack_spans(apart)) == 3 * len(spans.pack_spans(apart[:1]))
    record = DataRecord(name="", needs=bytes(32))
    assert spans.moved(record, {b"1" * 32: STRIDE}, {}) == record
