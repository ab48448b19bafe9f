"""Turns what a program writes to a terminal into a log: no escape sequences, and each typed line in its final form."""

from __future__ import annotations

import re

_CSI = rb"\x1b\[[0-?]{0,64}[ -/]{0,4}"
_STRING = rb"\x1b[\]P_^][^\x07\x1b\n]{0,4096}"
SEQUENCE = re.compile(_CSI + rb"[@-~]|" + _STRING + rb"(?:\x07|\x1b\\)|\x1b[ -/]{0,4}[0-~]")
_UNFINISHED = re.compile(rb"(?:" + _CSI + rb"|" + _STRING + rb"\x1b?|\x1b[ -/]{0,4}|\r)\Z")
_NEEDLESS_RETURN = re.compile(rb"\n\r+")
_TOKEN = re.compile(r"\x1b\[(\d*)([A-DGKP@])|(.)", re.DOTALL)
_EDITING = re.compile(rb"\x1b\[\d{0,4}[A-DGKP@]")
MAX_LINE_BYTES = 1 << 16
"""After this much output without a newline, the program is not editing a line."""


class Transcript:
    """The log of one stream. Output passes at once, except for a line on which the user types."""

    def __init__(self) -> None:
        self.columns = 80
        self._unfinished = b""
        self._line = b""
        """What the log has of the present line."""
        self._edits: bytes | None = None
        """The output since the user's first key on the present line."""
        self._typed_lines = 0

    def expect_echo(self, keys: bytes) -> None:
        """Call before the terminal gets these keys."""
        self._typed_lines = len(keys.splitlines())
        if self._edits is None:
            self._edits = b""

    def resize(self, columns: int) -> None:
        """A line editor draws its line again when the window's size changes."""
        self.columns = columns or self.columns
        if self._line and self._edits is None:
            self._edits = b""

    def feed(self, output: bytes) -> bytes:
        """The bytes to append to the log."""
        output, self._unfinished = self._unfinished + output, b""
        if unfinished := _UNFINISHED.search(output):
            output, self._unfinished = output[: unfinished.start()], unfinished[0]
        logged = b""
        while self._edits is not None:
            line, newline, output = output.partition(b"\n")
            self._edits += line
            if not newline and len(self._edits) < MAX_LINE_BYTES:
                return logged
            logged += self._finish_line(newline)
        return logged + self._passed(output)

    def close(self) -> bytes:
        """What the log still lacks at the end of the output."""
        return self._finish_line(b"") if self._edits else b""

    def _passed(self, output: bytes) -> bytes:
        text = SEQUENCE.sub(b"", output).replace(b"\r\n", b"\n")
        text = _NEEDLESS_RETURN.sub(b"\n", text if self._line else text.lstrip(b"\r"))
        self._line = (self._line + text).rpartition(b"\n")[2][-MAX_LINE_BYTES:]
        return text

    def _finish_line(self, newline: bytes) -> bytes:
        shown = self._line.rpartition(b"\r")[2]
        line = _edited(shown, self._edits or b"", self.columns)
        text = line[len(shown) :] if line.startswith(shown) else b"\n" + line
        self._line = b"" if newline else line
        self._typed_lines -= 1
        self._edits = b"" if newline and self._typed_lines > 0 else None
        return text + newline


def _edited(shown: bytes, edits: bytes, columns: int) -> bytes:
    """The line that a terminal shows after the edits, also across the rows into which the line has wrapped."""
    edits = SEQUENCE.sub(lambda found: found[0] if _EDITING.fullmatch(found[0]) else b"", edits)
    cells = list(shown.decode(errors="surrogateescape"))
    at = shown_length = len(cells)
    for digits, action, character in _TOKEN.findall(edits.decode(errors="surrogateescape")):
        count = int(digits or 1)
        row_start = at - at % columns
        if action == "K":
            del cells[row_start if digits == "2" else at :]
        elif action == "P":
            del cells[at : at + count]
        elif action == "@":
            cells[at:at] = " " * min(count, columns)
        elif action:
            moves = {"A": at - count * columns, "B": at + columns, "C": at + count, "D": at - count}
            at = min(max(moves.get(action, row_start + count - 1), 0), len(cells) + columns)
        elif character == "\b":
            at = max(at - 1, 0)
        elif character == "\r":
            at = row_start
        elif character >= " " or character == "\t":
            cells += " " * (at - len(cells))
            cells[at : at + 1] = character
            at += 1
    line = "".join(cells)
    return (line[:shown_length] + line[shown_length:].rstrip(" ")).encode(errors="surrogateescape")
