"""JSON bodies: what is read, and why the rest is not."""

from __future__ import annotations

import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import BadRequest
from orch.server.api.encoding.json_text import MAX_VALUES, read_json, read_large_json

WRONG = {
    "{nope": 'line 1, column 2: expected a key in double quotes, but found "n"',
    '{"a" 1}': 'line 1, column 6: expected a colon after the key, but found "1"',
    '{\n  "a": 1\n  "b"': r'line 3, column 3: expected a comma or a closing bracket, but found "\""',
    "\n[1 2]": 'line 2, column 4: expected a comma or a closing bracket, but found "2"',
    '["\n"]': r'line 1, column 3: the control character "\n" must be escaped in a string',
    r'"\q"': r"line 1, column 2: unknown escape sequence; write \\ for a backslash",
    r'"\u12x4"': r"line 1, column 3: \u must be followed by four hexadecimal digits",
    "tru!": 'line 1, column 1: expected a value, but found "t"',
    '["a': "line 1, column 2: the string has no closing quote",
    r'["N\"I", -Infinity]': "line 1, column 10: -Infinity is not a JSON value",
    '{"a":': "line 1, column 6: expected a value, but found the end of the input",
}


@pytest.mark.parametrize(("text", "problem"), WRONG.items(), ids=list(WRONG))
def test_what_is_wrong_is_named_with_its_place(text: str, problem: str) -> None:
    with pytest.raises(BadRequest) as error:
        read_json(text.encode())
    assert str(error.value) == f"the request body is not valid JSON: {problem}"


def test_a_lone_surrogate_becomes_the_replacement_character() -> None:
    assert read_json(rb'{"\ud800": ["a\udc00", "\ud83d\ude00"]}') == {"\ufffd": ["a\ufffd", "\U0001f600"]}


def test_what_follows_the_first_value_is_ignored() -> None:
    assert read_json(b' {"a": [1]} and more') == {"a": [1]}


def test_numbers_beyond_64_bits_are_floats() -> None:
    assert read_json(b"[18446744073709551615, 18446744073709551616]") == [2**64 - 1, float(2**64)]


@pytest.mark.parametrize("depth", [10_001, 1_000_000])
def test_deep_documents_are_rejected(depth: int) -> None:
    with pytest.raises(BadRequest, match="nested too deeply"):
        read_json(b"[" * depth + b"]" * depth)
    with pytest.raises(BadRequest, match="nested too deeply"):
        read_json(b"[" * depth)


def test_a_document_within_the_depth_limit_is_read() -> None:
    text = b"[" * 5_000 + b"]" * 5_000
    assert json.dumps(read_json(text)).encode() == text


@given(st.text(alphabet='{}[]",:0123456789.eE+-truefalsn \\u', max_size=12))
def test_an_explanation_is_found_for_whatever_is_rejected(text: str) -> None:
    try:
        read_json(text.encode())
    except BadRequest as error:
        assert re.search(r"line 1, column \d+: [a-z\\]", str(error))  # Python's own messages are capitalized


def test_long_bodies_are_rejected_without_a_long_search() -> None:
    with pytest.raises(BadRequest, match="line 1, column 2000002: expected a value"):
        read_json(b"[" + b"1," * 1_000_000)
    with pytest.raises(BadRequest, match="nested too deeply"):
        read_json(b"[" * 1_000_000)


@pytest.mark.parametrize(
    "text",
    [
        b'{"a": [1, 2.5, -0, null, true], "a": "\xff"}',
        b'["\\ud800", "\\ud83d\\ude00"]',
        b"[18446744073709551616, 9223372036854775808, 1e400]",
        b'{"a": 1} and more',
    ],
)
def test_a_large_text_is_read_as_a_small_one(text: bytes) -> None:
    assert read_large_json(text) == read_json(text)


def test_a_text_with_more_values_than_anybody_needs_is_rejected() -> None:
    """Ten million empty lists would be a gigabyte of memory, and hold up everybody for seconds."""
    with pytest.raises(BadRequest, match=f"more than {MAX_VALUES} values"):
        read_large_json(b"[" + b"[]," * MAX_VALUES + b"0]")


def test_the_entries_of_large_maps_are_limited_together() -> None:
    document = [{f"k{at}": [at, 2.5, None, "\u20ac"] for at in range(size)} for size in (50, 50, 40)]
    text = json.dumps(document).encode()
    assert read_large_json(text, 100) == document
    with pytest.raises(BadRequest, match="more than 99 entries together"):
        read_large_json(text, 99)
    with pytest.raises(BadRequest, match="not valid JSON: line 1"):
        read_large_json(text[:-1], 100)


def test_a_long_text_is_read_piece_by_piece_as_at_once() -> None:
    task = {"Name": "t", "Config": {"args": ["x" * 50] * 40, "\u00e9": [1, 2.5, None, True]}}
    document = {"Job": {"TaskGroups": [{"Tasks": [task] * 20}] * 20, "Meta": {"k": "\u20ac" * 40_000}}}
    text = json.dumps(document).encode()
    assert read_large_json(text) == document
    deep = b'{"a":' * 30 + text + b"}" * 30
    with pytest.raises(BadRequest, match="objects nested 20 deep may hold at most 32 KiB"):
        read_large_json(deep)
    with pytest.raises(BadRequest, match=f"line 1, column {len(text)}: the input ends inside a value"):
        read_large_json(text[:-1])
    with pytest.raises(BadRequest, match="the request body is not valid JSON: line 2, column 5: "):
        read_large_json(b"[" + text + ',\n"\u00e9" 1]'.encode())
