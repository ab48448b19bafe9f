"""Shows the output of a run's terminal on the user's terminal, which the command's own messages share."""

from __future__ import annotations

import re
from typing import Final, final

_BARE_LINE_FEED: Final = re.compile(rb"(?<!\r)\n")
_MODE: Final = re.compile(rb"\x1b\[\?([\d;]{1,32})([hl])")
_MODE_BYTES: Final = 36
CURSOR_DOWN: Final = b"\x1bD"
DEFAULT_MODES: Final = {
    b"1": b"l", b"25": b"h", b"47": b"l", b"1000": b"l", b"1002": b"l", b"1003": b"l", b"1004": b"l", b"1006": b"l",
    b"1047": b"l", b"1049": b"l", b"2004": b"l",
}  # fmt: skip
"""The modes of the cursor keys, the cursor, the second screen, the mouse, the focus and pasting."""


@final
class Screen:
    """The user's terminal still turns each line feed into a carriage return and a line feed."""

    def __init__(self) -> None:
        self._tail = b""
        self._changed: set[bytes] = set()

    def translate(self, output: bytes) -> bytes:
        """What to write, so that the user's terminal shows this output of the run's terminal."""
        for numbers, value in _MODE.findall(self._tail + output):
            for number in DEFAULT_MODES.keys() & numbers.split(b";"):
                if value == DEFAULT_MODES[number]:
                    self._changed.discard(number)
                else:
                    self._changed.add(number)
        last = self._tail[-1:] if self._tail.endswith(b"\r") else b""
        self._tail = (self._tail + output)[-_MODE_BYTES:]
        kept = _BARE_LINE_FEED.sub(CURSOR_DOWN, last + output)[len(last) :]
        return kept.replace(b"\r\n", b"\n")

    def reset(self) -> bytes:
        """What undoes the modes that the program has left behind, as a killed editor does."""
        changed, self._changed, self._tail = sorted(self._changed), set(), b""
        return b"".join(b"\x1b[?" + number + DEFAULT_MODES[number] for number in changed)
