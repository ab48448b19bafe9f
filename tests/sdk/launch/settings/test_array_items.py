"""The range and the item file of an array, its settings, and its cost for each item."""

import cProfile
import pstats
import tracemalloc
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.core.watchers.calls import CallQueue
from orch.formats.run_data.item_listings import listed_files
from orch.model.errors import BadRequest
from orch.model.runs.calls import MAX_BATCH, MAX_ITEMS, Exchange, Outcome
from orch.model.runs.item_records import decode_head
from orch.sdk.launch.settings import arrays
from orch.sdk.launch.settings.array_items import MAX_LINE_BYTES, parse_lines, parse_range
from orch.task.items import item_record


def indexes(text):
    return [index for part in parse_range(text).ranges for index in part]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("7", [7]),
        ("0-3", [0, 1, 2, 3]),
        ("0,6,16-18", [0, 6, 16, 17, 18]),
        ("0-15:4", [0, 4, 8, 12]),
        ("1-7:2%2", [1, 3, 5, 7]),
        ("[1-2]", [1, 2]),
        (" 9, 01-02 ", [9, 1, 2]),
        ("0-4:2,1-3:2", [0, 2, 4, 1, 3]),
    ],
)
def test_the_forms_of_a_range(text, expected):
    assert indexes(text) == expected


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "neither an index nor a range"),
        ("1,", "neither an index nor a range"),
        ("-1", "neither an index nor a range"),
        ("1..5", "as in 0-99"),
        ("5:2", "neither an index nor a range"),
        ("9-1", "ends before its start"),
        ("1-9:0", "step of 1-9:0 is 0"),
        ("1-9%0", "may run at once"),
        ("0-9,5", "index 5 twice"),
        (f"0-{MAX_ITEMS}", f"more than {MAX_ITEMS} items"),
    ],
)
def test_a_bad_range_is_explained(text, error):
    with pytest.raises(BadRequest, match=error):
        parse_range(text)


@given(st.text("0123456789,-:%[] ", max_size=9) | st.text(max_size=30))
def test_any_text_is_a_range_or_an_error(text):
    try:
        ranges = parse_range(text).ranges
    except BadRequest:
        return
    assert all(ranges) and sum(map(len, ranges)) <= MAX_ITEMS


@given(st.lists(st.tuples(st.integers(0, 40), st.integers(0, 12), st.integers(1, 5)), min_size=1, max_size=4))
def test_a_list_has_each_index_once(parts):
    text = ",".join(f"{first}-{first + span}:{step}" for first, span, step in parts)
    expected = [index for first, span, step in parts for index in range(first, first + span + 1, step)]
    if len(set(expected)) == len(expected):
        assert indexes(text) == expected
    else:
        with pytest.raises(BadRequest, match="twice"):
            parse_range(text)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("text", ["a b\né $x\n", "a b  \r\né $x", "\n \t\na b\r\r\né $x\n\n", "a b\ré $x\r"])
def test_a_file_reads_as_the_clean_file_does(text, encoding):
    assert parse_lines(text.encode(encoding), "f") == [b"a b", "é $x".encode()]


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"", "f has no items"),
        (b"\xef\xbb\xbf\r\n \n", "f has no items"),
        (b"a\n\nb\0", "line 3 of f has a null byte"),
        (b"\xff\xfea", "f: line 1 is not valid text"),
        (b"a\n\xe9", "f: line 2 is not valid text"),
        pytest.param(b"x" * (MAX_LINE_BYTES + 1), "line 1 of f has 131056 bytes", id="long"),
    ],
)
def test_a_bad_file_is_explained(data, error):
    with pytest.raises(BadRequest, match=error):
        parse_lines(data, "f")


@given(st.binary(max_size=40))
def test_any_bytes_are_lines_or_an_error(data):
    try:
        lines = parse_lines(data, "f")
    except BadRequest:
        return
    assert lines and all(line.strip() and not set(line) & set(b"\0\r\n") for line in lines)


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"max_parallel": 2}, "max_parallel applies only to an array"),
        ({"timeout": 2}, "time_limit limits a single run"),
        ({"array": "1", "each": ["a"]}, "pass one of them"),
        ({"array": 10}, r"range\(100\)"),
        ({"array": range(0)}, "has no items"),
        ({"array": range(-1, 3)}, "from 0"),
        ({"array": "0-9%2", "max_parallel": 3}, "contradicts"),
        ({"array": "1", "max_parallel": 0}, "whole number from 1"),
        ({"array": "1", "timeout": "soon"}, "positive number"),
        ({"array": "1", "outputs": ["../x"]}, "outside the working directory"),
        ({"array": "1", "orch": {"checkpoint": "local/x"}}, "has no checkpoint"),
        ({"each": []}, "has no items"),
        ({"each": [1]}, r"convert it with str\(\)"),
        ({"each": "missing.txt"}, "cannot read the item file 'missing.txt'"),
        *(
            ({"array": "1", name: value}, f"{name} cannot be combined with an array")
            for name, value in {"nodes": 2, "ray": True, "resume": "j", "ports": [80]}.items()
        ),
    ],
)
def test_settings_that_make_no_sense_are_errors(settings, error):
    with pytest.raises((TypeError, BadRequest), match=error):
        arrays.prepare(settings)


def test_a_range_is_not_stored_as_a_list():
    run = arrays.prepare({"array": "1-1000000%64"})
    assert (run.plan["array"]["ranges"], run.plan["workers"], run.files) == ([(1, 1_000_001, 1)], 64, {})


def test_the_servers_read_a_record_as_the_worker_writes_it():
    head = item_record.Head(7, 3, 2, 1, "values-a.10", 1, "@manifest.0", "exit code 3")
    assert decode_head(head.encode())._asdict() == head._asdict()


WORDS = st.sampled_from(["item", "0", "3", "-1", "=", "=W10=", "=W1tdXQ==", "=A", "b.1", "b.-1", "", "9" * 30, "é"])


@given(st.lists(WORDS, min_size=7, max_size=9), st.binary(max_size=20))
def test_any_record_is_read_or_is_a_value_error(words, listing):
    with suppress(ValueError):
        head = decode_head(" ".join(words).encode())
        assert min(head.item, head.stdout_bytes, head.stderr_bytes, head.listing_bytes) >= 0
        assert all(span.size >= 0 for _, span in listed_files(head, head.listing.inline() or listing, ["out"]))


def hand_out(total):
    """Two rounds with four workers; every tenth item fails in the first round."""
    queue = CallQueue(total)
    for round_number in range(2):
        queue.begin(round_number)
        held = dict.fromkeys("abcd", ())
        while queue.succeeded + queue.failed < total:
            for worker, calls in held.items():
                outcomes = tuple(Outcome(call=call, is_error=not (round_number or call % 10)) for call in calls)
                request = Exchange(worker=worker, outcomes=outcomes, want=MAX_BATCH // 32)
                if entry := queue.decide(request, len(held), lambda _: "live"):
                    queue.apply(entry)
                held[worker] = queue.grant(worker, lambda _: "live").calls
    assert queue.succeeded == total


def cost_of(total):
    """The function calls and the peak bytes for each item."""
    tracemalloc.start()
    with cProfile.Profile() as profile:
        hand_out(total)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    return pstats.Stats(profile).total_calls / total, peak / total


@pytest.mark.parametrize("total", [3_000, pytest.param(100_000, marks=pytest.mark.extended)])
def test_the_leaders_cost_for_each_item_does_not_grow_with_the_array(total):
    calls, peak = cost_of(total)
    later_calls, later_peak = cost_of(10 * total)
    assert later_calls < 1.1 * calls
    assert later_peak < peak
