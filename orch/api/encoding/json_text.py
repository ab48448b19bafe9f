"""Reads JSON bodies as Go does: what it takes, and its words for what it does not take."""

from __future__ import annotations

import json
import re
from typing import Any, Final

import msgspec

from orch.lang.json_errors import MAX_DEPTH, after_space, explain
from orch.model.errors import BadRequest

MAX_EXPLAINED: Final = 128 << 10
"""Characters that are scanned to word a syntax error as Go does; a million take a second."""
MAX_VALUES: Final = 1_000_000
"""Values in one text: each takes a hundred bytes of memory and more, however short it is written."""
PIECE: Final = 1 << 20
"""Bytes that are searched in one go, while no other thread runs."""
SMALL_PIECE: Final = 32 << 10
"""Bytes that are read in one go."""
SAMPLE: Final = 4096
TINY: Final = 8
"""Size up to which a value is decoded in one step, estimated from the first `SAMPLE` bytes."""
MAX_LARGE_DEPTH: Final = 20
"""Levels down to which there may be more than `SMALL_PIECE`."""
_list: Final = msgspec.json.Decoder(list[msgspec.Raw])
_object: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])
_HUGE: Final = re.compile(rb"\d{19}")
_HALF_ESCAPED: Final = re.compile(rb"\\u[dD][89a-fA-F]")
_HALF: Final = re.compile("[\ud800-\udfff]")
"""Half of a pair of UTF-16, which is no character."""


def read_json(data: bytes) -> Any:
    """The first JSON value of a string; anything after it is ignored.

    Raises: BadRequest, in Go's wording.
    """
    text = data.decode("utf-8", "replace")
    try:
        value, _ = _decoder(data).raw_decode(text, after_space(text, 0))
        if _HALF_ESCAPED.search(data):
            value = _without_halves(value)
    except (ValueError, RecursionError) as error:
        told = explain(text[:MAX_EXPLAINED]) or f"exceeded max depth: at most {MAX_DEPTH} levels are read"
        is_further_on = len(text) > MAX_EXPLAINED and told == "unexpected EOF"
        raise BadRequest(_in_short(error) if is_further_on else told) from None
    return value


def read_large_json(data: bytes) -> Any:
    """Decode a large body piece by piece, on a thread, so that other requests are served in between.

    Raises: BadRequest, also for too many values.
    """
    parts = (data[at : at + PIECE] for at in range(0, len(data), PIECE))
    if sum(part.count(sign) for part in parts for sign in (b",", b"[", b"{")) > MAX_VALUES:
        raise BadRequest(f"the body of the request has more than {MAX_VALUES} values, which is the limit")
    try:
        return _in_pieces(msgspec.Raw(data), MAX_LARGE_DEPTH)
    except (msgspec.DecodeError, RecursionError) as error:
        told = explain(data[:MAX_EXPLAINED].decode("utf-8", "replace"))
        raise BadRequest(
            f"the request body is not valid JSON: {error}" if told in ("", "unexpected EOF") else told
        ) from None


def _in_pieces(text: msgspec.Raw, levels: int) -> Any:
    """Split a large object or list first and decode its items one by one, unless all items are tiny.

    Raises: msgspec.DecodeError, RecursionError, BadRequest.
    """
    data = bytes(text)
    if len(data) < SMALL_PIECE:
        return read_json(data)
    start = data[:64].lstrip()[:1]
    if start not in (b"{", b"[") or data.count(b",", 0, SAMPLE) > SAMPLE // TINY:
        return msgspec.json.decode(text)
    if not levels:
        raise BadRequest(f"objects nested {MAX_LARGE_DEPTH} deep may hold at most {SMALL_PIECE >> 10} KiB")
    if start == b"[":
        return [_in_pieces(one, levels - 1) for one in _list.decode(text)]
    return {key: _in_pieces(one, levels - 1) for key, one in _object.decode(text).items()}


def _without_halves(value: Any) -> Any:
    """The value with U+FFFD in place of invalid characters in its strings, as in Go."""
    if isinstance(value, str):
        return _HALF.sub("\ufffd", value)
    if isinstance(value, list):
        return [_without_halves(one) for one in value]
    if isinstance(value, dict):
        return {_without_halves(key): _without_halves(one) for key, one in value.items()}
    return value


def _in_short(error: Exception) -> str:
    if isinstance(error, RecursionError):
        return f"exceeded max depth: at most {MAX_DEPTH} levels are read"
    return f"the request body is not valid JSON: {error}"


def _decoder(data: bytes) -> json.JSONDecoder:
    return _EXACT if _HUGE.search(data) is None else _FORGIVING


def _whole(text: str) -> int | float:
    """Integers beyond 64 bits become floats, as they do for other readers of the document."""
    value = int(text) if len(text) < 25 else 2**64
    return value if -(2**63) <= value < 2**64 else float(text)


def _reject(word: str) -> Any:
    raise ValueError(word)


_EXACT: Final = json.JSONDecoder(parse_constant=_reject)
_FORGIVING: Final = json.JSONDecoder(parse_constant=_reject, parse_int=_whole)
