"""The messages of an exec session, in Nomad's JSON. msgspec converts their base64 several times as fast as `base64`."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from orch.model.errors import SystemFailure

KEEPALIVE_SECONDS: Final = 10.0
"""The server lets a client pause its reading only while messages arrive."""


class Output(NamedTuple):
    """One message of the server. `exit_code` is None until the command has exited."""

    stdout: bytes = b""
    stderr: bytes = b""
    exit_code: int | None = None


class _Stream(msgspec.Struct):
    data: bytes | None = None


class _Result(msgspec.Struct):
    exit_code: int = 0


class _Message(msgspec.Struct):
    stdout: _Stream | None = None
    stderr: _Stream | None = None
    exited: bool = False
    result: _Result | None = None


_DECODER: Final = msgspec.json.Decoder(_Message)


def output_in(text: bytes | str) -> Output:
    """Read a message of the server. Raises: SystemFailure."""
    try:
        message = _DECODER.decode(text or "{}")
    except (ValueError, RecursionError) as error:
        raise SystemFailure(f"the server has sent an invalid message in an exec session: {error}") from None
    exit_code = (message.result or _Result()).exit_code if message.exited else None
    return Output(_data_of(message.stdout), _data_of(message.stderr), exit_code)


def _data_of(stream: _Stream | None) -> bytes:
    return b"" if stream is None else stream.data or b""


def input_message(data: bytes | bytearray) -> bytes:
    """The message with bytes for the command's standard input."""
    return msgspec.json.encode({"stdin": {"data": data}})
