"""A growing log is stored in segments, and read back whole or with a line at each gap."""

import random

import pytest

from orch.core.run_data import log_segments
from orch.core.run_data.log_segments import (
    GAP,
    Segment,
    is_whole,
    last_ranges,
    missing_segments,
    slices_from,
    slices_of,
)
from orch.model.jobs.job_history import CUT, LogTail
from orch.model.run_data.stored import DataRecord

TAIL_BYTES = 10


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(log_segments, "PAGE_BYTES", 64)


class Log:
    """The files on a node, and what rounds of the leader have stored of them."""

    def __init__(self):
        self.files, self.stored, self.sent_bytes = {0: b""}, {}, 0

    def store(self, *, is_final=False):
        sizes = tuple((number, len(data)) for number, data in self.files.items())
        end = b"".join(self.files[place.file][place.start : place.end] for place in last_ranges(sizes, TAIL_BYTES))
        self.tail = LogTail(alloc_id="a", task="t", kind="stdout", data=end, is_cut=True, files=sizes)
        for segment in missing_segments(self.stored, self.tail, is_final=is_final):
            self.stored = {other: data for other, data in self.stored.items() if not segment.contains(other)}
            self.stored[segment] = self.files[segment.file][segment.start : segment.end]
            self.sent_bytes += segment.end - segment.start

    def read(self, offset=0):
        slices = slices_from(slices_of(self.stored, self.tail), offset)
        return b"".join(self.stored.get(part.source, part.source)[part.start : part.end] for part in slices)


@pytest.mark.parametrize("seed", range(30))
def test_every_round_leaves_the_whole_log_and_sends_each_byte_at_most_thrice(seed):
    rng, log, printed = random.Random(seed), Log(), b""
    for _ in range(60):
        data = rng.randbytes(rng.choice((1, 3, 10, 11, 64, 100)))
        printed += data
        newest = max(log.files)
        if log.files[newest] and rng.random() < 0.2:
            log.files[newest := newest + 1] = b""
        log.files[newest] += data
        log.store()
        offset = rng.randrange(len(printed))
        assert (log.read(), log.read(offset)) == (printed, printed[offset:])
        log.files = dict(list(log.files.items())[-12:])
    log.store(is_final=True)
    assert log.read() == printed and is_whole(log.stored, log.tail)
    assert len(log.stored) <= len(printed) // 64 + max(log.files) + 1
    assert log.sent_bytes <= 3 * len(printed)
    assert not missing_segments(log.stored, log.tail, is_final=True)


def test_output_that_rotation_has_removed_is_marked():
    log = Log()
    log.files = {1: b"a" * 20}
    log.store()
    log.files = {2: b"b" * 20}
    log.store(is_final=True)
    assert log.read() == CUT + b"a" * 20 + GAP + b"b" * 20
    assert not is_whole(log.stored, log.tail)


@pytest.mark.parametrize(("limit", "value"), [("MAX_LOG_BYTES", 128), ("MAX_SEGMENTS", 2)])
def test_past_a_limit_the_start_and_the_tail_stay(monkeypatch, limit, value):
    monkeypatch.setattr(log_segments, limit, value)
    log = Log()
    log.files = {0: b"a" * 1000 + b"the end"}
    for is_final in (False, True):
        log.store(is_final=is_final)
        assert log.read() == b"a" * 128 + GAP + b"aaathe end"


def test_a_record_belongs_to_one_log():
    tail = LogTail(alloc_id="a", task="x.y", kind="stdout")
    record = DataRecord(name=log_segments.record_name(tail, Segment(3, 5, 9, True)))
    assert log_segments.segments_in([record], tail) == {Segment(3, 5, 9, True): record}
    assert not log_segments.segments_in([record], LogTail(alloc_id="a", task="x", kind="stdout"))
