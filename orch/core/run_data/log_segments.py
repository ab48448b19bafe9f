"""How a long log is stored while it grows, and put together again.

A node keeps a log as numbered files. History stores *segments*, each a range of one file and a record of the job, and
the log's *tail*, which is in a piece. A running log gets a segment whenever it has outgrown its tail, so a round sends
only new output. Once a *page* of a file is complete, one segment replaces that page's small segments, so the number of
records follows the log's size and not the task's duration.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from orch.model.jobs.job_history import CUT, MAX_LOG_BYTES, SEGMENT_PREFIX, LogTail
from orch.model.run_data.stored import DataRecord

PAGE_BYTES: Final = 16 << 20
"""More than a log file of the default size, which is then one page."""
MAX_SEGMENTS: Final = 2048
"""Of one log. A task can fill its log directory with tiny files, and each segment takes the servers' memory."""
GAP: Final = b"\n[orch: the output between these lines was not kept]\n"


class Segment(NamedTuple):
    """Bytes `start` to `end` of a log file. `ends_file`: the file will not grow beyond them."""

    file: int
    start: int
    end: int
    ends_file: bool = False

    def contains(self, other: Segment) -> bool:
        return self.file == other.file and self.start <= other.start and other.end <= self.end


class Slice(NamedTuple):
    """Bytes `start` to `end` of a stored segment, or of bytes at hand."""

    source: Segment | bytes
    start: int
    end: int


def _prefix(tail: LogTail) -> str:
    task = hashlib.sha256(tail.task.encode("utf-8", "replace")).hexdigest()[:16]
    return f"{SEGMENT_PREFIX}{tail.alloc_id}.{task}.{tail.kind}."


def record_name(tail: LogTail, segment: Segment) -> str:
    """The name of a segment of this tail's log."""
    return _prefix(tail) + ".".join(str(int(number)) for number in segment)


def segments_in(records: Iterable[DataRecord], tail: LogTail) -> dict[Segment, DataRecord]:
    """The segments of this tail's log, among a job's records."""
    prefix = _prefix(tail)
    segments = {}
    for record in records:
        if record.name.startswith(prefix):
            file, start, end, ends_file = map(int, record.name.removeprefix(prefix).split("."))
            segments[Segment(file, start, end, bool(ends_file))] = record
    return segments


def missing_segments(stored: Collection[Segment], tail: LogTail, *, is_final: bool) -> list[Segment]:
    """The segments to store next, within the limits. `is_final`: the allocation has ended."""
    sizes = dict(tail.files)
    stored_on_node = sum(segment.end - segment.start for segment in stored if segment.file in sizes)
    if not is_final and sum(sizes.values()) - stored_on_node <= len(tail.data):
        return []
    page_ends: dict[tuple[int, int], int] = {}
    for segment in sorted(stored):
        page_ends[segment.file, segment.start // PAGE_BYTES] = segment.end
    room = MAX_LOG_BYTES - sum(segment.end - segment.start for segment in stored)
    missing: list[Segment] = []
    for page in _pages(tail, is_final=is_final):
        stored_end = page_ends.get((page.file, page.start // PAGE_BYTES), page.start)
        is_complete = page.ends_file or page.end - page.start == PAGE_BYTES
        segment = page if is_complete else page._replace(start=stored_end)
        if segment in stored or segment.start >= segment.end or stored_end > page.end:
            continue
        room -= page.end - stored_end
        if room < 0 or len(stored) + len(missing) >= MAX_SEGMENTS:
            break
        missing.append(segment)
    return missing


def _pages(tail: LogTail, *, is_final: bool) -> Iterator[Segment]:
    for file, size in tail.files:
        is_closed = is_final or file != tail.files[-1][0]
        for start in range(0, size, PAGE_BYTES):
            end = min(start + PAGE_BYTES, size)
            yield Segment(file, start, end, ends_file=is_closed and end == size)


def last_ranges(files: Iterable[tuple[int, int]], size: int) -> list[Segment]:
    """Where the last `size` bytes of these files are, in order."""
    ranges: list[Segment] = []
    for file, file_size in reversed(list(files)):
        if taken := min(size, file_size):
            ranges.append(Segment(file, file_size - taken, file_size, ends_file=bool(ranges)))
            size -= taken
    return ranges[::-1]


def slices_of(stored: Iterable[Segment], tail: LogTail) -> list[Slice]:
    """The log in order, with a line wherever output is missing."""
    sources: list[tuple[Segment, Segment | bytes]] = []
    offset = 0
    for place in last_ranges(tail.files, len(tail.data)):
        sources.append((place, tail.data[offset : offset + place.end - place.start]))
        offset += place.end - place.start
    sources += ((segment, segment) for segment in stored)
    sources.sort(key=lambda pair: (pair[0].file, pair[0].start, -pair[0].end))
    sizes = dict(tail.files)
    slices: list[Slice] = []
    reached = Segment(-1, 0, 0, ends_file=True)
    for place, source in sources:
        if place.file == reached.file:
            if place.end <= reached.end:
                continue
            start = max(reached.end, place.start)
            follows = start == reached.end
        else:
            start = place.start
            has_ended = reached.ends_file or sizes.get(reached.file) == reached.end
            follows = has_ended and (place.file, start) == (reached.file + 1, 0)
        if not follows:
            marker = GAP if slices else CUT
            slices.append(Slice(marker, 0, len(marker)))
        slices.append(Slice(source, start - place.start, place.end - place.start))
        reached = place
    return slices


def is_whole(stored: Iterable[Segment], tail: LogTail) -> bool:
    """Whether the segments and the tail have all of the log's output."""
    return not any(part.source is GAP or part.source is CUT for part in slices_of(stored, tail))


def slices_from(slices: Iterable[Slice], offset: int) -> Iterator[Slice]:
    """The slices without their first `offset` bytes."""
    for part in slices:
        if offset < part.end - part.start:
            yield part._replace(start=part.start + offset)
        offset = max(offset - (part.end - part.start), 0)
