"""Parts of a function's pickles that travel as a secret, because they hold values of the caller's environment."""

from __future__ import annotations

import binascii
import json
import os

VARIABLE = "ORCH_GLOBALS"
"""The secret: the parts in base64, separated by commas."""
GAPS = "gaps"
"""The file that has, by the name of a pickle's file, the offset of each gap and the number of the missing part."""


def texts() -> list[str]:
    """The parts that are values of the environment. The others are whole pickles, which start with their protocol."""
    return [part.decode(errors="replace") for part in _parts() if not part.startswith(b"\x80")]


def _parts() -> list[bytes]:
    return [binascii.a2b_base64(part) for part in os.environ[VARIABLE].split(",")] if VARIABLE in os.environ else []


def filled(data: bytes, name: str, directory: str) -> bytes:
    """The whole pickle of the file `name`, whose stored bytes are `data`."""
    if not os.path.exists(f"{directory}/{GAPS}"):
        return data
    with open(f"{directory}/{GAPS}", "rb") as file:
        gaps = json.load(file).get(name, ())
    parts = _parts()
    pieces, start = [], 0
    for offset, number in gaps:
        pieces += [data[start:offset], parts[number]]
        start = offset
    return b"".join([*pieces, data[start:]])
