"""Turns a file that a user wrote into text. Every reader of such files calls this module, so all accept the same."""

from __future__ import annotations

import json


class NotText(ValueError):
    """A file's bytes do not decode. `reason` is the short form, for callers that name the file themselves."""

    def __init__(self, name: object, line: int) -> None:
        self.reason = f"line {line} is not valid text; save the file as UTF-8"
        super().__init__(f"cannot read {name}: {self.reason}")


def decode_text(data: bytes, name: object) -> str:
    """The text of the file `name`, without a byte order mark. Line endings stay as they are. Raises: NotText."""
    try:
        return data.decode(json.detect_encoding(data))  # Windows PowerShell's `>` writes UTF-16
    except UnicodeDecodeError as error:
        before = error.object[: error.start].decode(error.encoding)
        raise NotText(name, before.count("\n") + 1) from None
