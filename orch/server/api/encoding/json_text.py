"""Decodes JSON request bodies. Accepts the same input as Go's decoder."""

from __future__ import annotations

import json
import re
from importlib import import_module
from typing import Any, Final, cast

import msgspec

from orch.model.errors import BadRequest
from orch.model.lang.json_errors import describe_error, position, reject_constant

MAX_VALUES: Final = 1_000_000
"""Maximum values in one body. Each value takes at least a hundred bytes of memory, however short its JSON is."""
LARGE_MAP: Final = 48
"""Objects with more keys than this are maps, since no block of a job has as many fields."""
PIECE: Final = 1 << 20
"""Bytes that are searched in one call, which holds the GIL."""
SMALL_PIECE: Final = 32 << 10
"""Bytes that are decoded in one call."""
SAMPLE: Final = 4096
TINY: Final = 8
"""Size up to which a value is decoded in one step, estimated from the first `SAMPLE` bytes."""
MAX_DEPTH: Final = 10_000
"""Go's limit. Python's decoder is limited only by the size of the stack."""
MAX_LARGE_DEPTH: Final = 20
"""Maximum nesting depth of a value that is larger than `SMALL_PIECE`."""
_list: Final = msgspec.json.Decoder(list[msgspec.Raw])
_object: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])
_HUGE: Final = re.compile(rb"\d{19}")
_ESCAPED_SURROGATE: Final = re.compile(rb"\\u[dD][89a-fA-F]")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_MSGSPEC_ERROR: Final = re.compile(r"JSON is malformed: (.+) \(byte (\d+)\)")
_INVALID: Final = "the request body is not valid JSON"
_TOO_DEEP: Final = "the JSON in the request is nested too deeply"


class TooManyEntries(BadRequest):
    """The maps of a body exceed their limit."""

    status = 413


def read_json(data: bytes, invalid: str = _INVALID, decoder: json.JSONDecoder | None = None) -> Any:
    """The first JSON value of a string; anything after that value is ignored.

    Raises: BadRequest. The message of a syntax error starts with `invalid`.
    """
    text = data.decode("utf-8", "replace")
    try:
        value, _ = (decoder or _decoder(data)).raw_decode(text, len(text) - len(text.lstrip(" \t\r\n")))
        if _ESCAPED_SURROGATE.search(data):
            value = _without_surrogates(value)
    except ValueError as error:
        unclosed = sum(map(text.count, "[{")) - sum(map(text.count, "]}"))
        raise BadRequest(_TOO_DEEP if unclosed > MAX_DEPTH else f"{invalid}: {describe_error(text, error)}") from None
    except RecursionError:
        raise BadRequest(_TOO_DEEP) from None
    if len(data) > 2 * MAX_DEPTH:
        _check_depth(value)
    return value


def _check_depth(value: Any) -> None:
    level = [value]
    for _ in range(MAX_DEPTH + 1):
        containers = [one for one in level if isinstance(one, dict | list)]
        if not containers:
            return
        level = [item for one in containers for item in (one.values() if isinstance(one, dict) else one)]
    raise BadRequest(_TOO_DEEP)


def read_large_json(data: bytes, max_entries: int = MAX_VALUES) -> Any:
    """Decode a large body piece by piece, on a thread, so that other requests are served in between.

    Raises: BadRequest, also for too many values, or for more than `max_entries` in large maps.
    """
    parts = (data[at : at + PIECE] for at in range(0, len(data), PIECE))
    values = sum(part.count(char) for part in parts for char in (b",", b"[", b"{"))
    if values > MAX_VALUES:
        raise BadRequest(f"the body of the request has more than {MAX_VALUES} values, which is the limit")
    if values > max_entries:
        return read_json(data, decoder=_counting_decoder(max_entries))
    try:
        return _in_pieces(msgspec.Raw(data), MAX_LARGE_DEPTH)
    except msgspec.DecodeError as error:
        raise BadRequest(f"{_INVALID}: {_explain_large(data, str(error))}") from None
    except RecursionError:
        raise BadRequest(_TOO_DEEP) from None


def _counting_decoder(max_entries: int) -> json.JSONDecoder:
    """A decoder in pure Python. Building a map of a million entries in one call would stall every other thread."""
    entries = 0

    def to_map(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        nonlocal entries
        entries += len(pairs) if len(pairs) > LARGE_MAP else 0
        if entries > max_entries:
            pairs.clear()  # the error's traceback keeps the list
            raise TooManyEntries(
                f"the large maps in the request have more than {max_entries} entries together, which is the limit: "
                "put the data in a template, or raise the server option http_max_map_entries"
            )
        return dict(pairs)

    decoder: Any = json.JSONDecoder(parse_constant=reject_constant, parse_int=_integer, object_pairs_hook=to_map)
    decoder.scan_once = import_module("json.scanner").py_make_scanner(decoder)
    return cast(json.JSONDecoder, decoder)


def _explain_large(data: bytes, message: str) -> str:
    """msgspec's message, with a line and column in place of its byte offset."""
    if found := _MSGSPEC_ERROR.fullmatch(message):
        data, message = data[: int(found[2])], found[1]
    elif "truncated" in message:
        message = "the input ends inside a value"
    else:
        return message
    before = data.decode("utf-8", "replace")
    return f"{position(before, len(before))}: {message}"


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
        return [_in_pieces(item, levels - 1) for item in _list.decode(text)]
    return {key: _in_pieces(item, levels - 1) for key, item in _object.decode(text).items()}


def _without_surrogates(value: Any) -> Any:
    """The value with U+FFFD in place of lone surrogates in its strings, as in Go."""
    if isinstance(value, str):
        return _SURROGATE.sub("\ufffd", value)
    if isinstance(value, list):
        return [_without_surrogates(item) for item in value]
    if isinstance(value, dict):
        return {_without_surrogates(key): _without_surrogates(item) for key, item in value.items()}
    return value


def _decoder(data: bytes) -> json.JSONDecoder:
    return _EXACT if _HUGE.search(data) is None else _FORGIVING


def _integer(text: str) -> int | float:
    """Integers beyond 64 bits become floats, as they do for other readers of the document."""
    value = int(text) if len(text) < 25 else 2**64
    return value if -(2**63) <= value < 2**64 else float(text)


_EXACT: Final = json.JSONDecoder(parse_constant=reject_constant)
_FORGIVING: Final = json.JSONDecoder(parse_constant=reject_constant, parse_int=_integer)
