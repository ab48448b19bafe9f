"""The one place where the CLI writes text: control characters are escaped here.

Names, tags and events are written by other users and must not move the cursor, retitle the window or reorder a line.
The CLI's own escape sequences travel inside the same strings, so `control` marks them with a token that is random for
each process, and `Output` turns only marked sequences into real ones.
"""

from __future__ import annotations

import codecs
import errno
import json
import os
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TextIO

from orch.common import platform
from orch.task import pipes

_MARK: Final = f"\ue000{os.urandom(8).hex()}"
_UNSAFE: Final = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
"""C0 and C1 controls except tab and newline, line separators, and bidirectional overrides."""


def control(sequence: str) -> str:
    """An ANSI control sequence such as `1m` or `2K`, in the form that `Output` lets through."""
    return _MARK + sequence


def escaped(text: str) -> str:
    """The text with control characters spelled out. JSON stays valid and keeps its value."""
    return _UNSAFE.sub(lambda found: _spelled(found[0]), text.replace("\r\n", "\n"))


def one_line(text: str) -> str:
    """Like `escaped`, with newlines and tabs spelled out too."""
    return text if text.isprintable() else escaped(text).replace("\n", "\\n").replace("\t", "\\t")


def _spelled(character: str) -> str:
    if character < " ":
        return character.encode("unicode_escape").decode()
    return "\\u007f" if character == "\x7f" else json.dumps(character)[1:-1]


def is_terminal(stream: TextIO) -> bool:
    """Whether a stream is a terminal. On Windows `isatty` is also true for NUL."""
    return stream.isatty() and platform.terminal.is_terminal(stream)


def _is_closed_pipe(error: OSError) -> bool:
    """Whether a write failed because the reader, such as `head`, has exited. Windows reports that as EINVAL."""
    return isinstance(error, BrokenPipeError) or (platform.WINDOWS and error.errno == errno.EINVAL)


class Output:
    """Standard output or standard error. `write` escapes; `write_raw` does not."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def write(self, text: str) -> int:
        """Write text, escaping control characters and characters that the stream's encoding lacks."""
        self._send(self._stream.write, self._safe(text))
        return len(text)

    def encoded(self, text: str) -> bytes:
        """What `write` would write, as bytes for `write_raw`."""
        return self._safe(text).encode(self._stream.encoding or "utf-8")

    def _safe(self, text: str) -> str:
        safe = escaped(text).replace(_MARK, "\x1b[")
        if safe.isascii():
            return safe
        encoding = self._stream.encoding or "utf-8"
        return safe.encode(encoding, "backslashreplace").decode(encoding)

    def write_raw(self, data: bytes) -> None:
        """Write bytes unchanged: task logs, file contents and exec sessions."""
        self.flush()
        if not hasattr(self._stream, "buffer"):
            self._stream.write(self._decoder.decode(data))
        elif platform.WINDOWS and self.isatty():  # a console takes only whole characters
            self._stream.buffer.write(self._decoder.decode(data).encode())
        else:
            if len(data) > pipes.USUAL_BYTES:
                with suppress(OSError):  # a stream without a descriptor
                    pipes.widen(self._stream.fileno())
            self._send(self._stream.buffer.write, data)
        self.flush()

    def write_exact(self, text: str) -> None:
        """Write a document or a stored value: exact UTF-8 to a pipe or file, escaped to a terminal."""
        if self.isatty():
            self.write(text)
            self.flush()
        else:
            self.write_raw(text.encode("utf-8", "backslashreplace"))

    def flush(self) -> None:
        self._send(self._stream.flush)

    @staticmethod
    def _send(operation: Callable[..., object], *arguments: object) -> None:
        try:
            operation(*arguments)
        except OSError as error:
            if _is_closed_pipe(error):
                raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)) from None
            raise

    def isatty(self) -> bool:
        return is_terminal(self._stream)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
