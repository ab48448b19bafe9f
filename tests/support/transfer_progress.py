"""Removes the progress of transfers from a command's output. On a busy machine, even a tiny transfer shows progress."""

import re

_LINE = re.compile(r"^[A-Z][\w' ]*: [\d.]+ of [\d.]+ MiB \(\d+%\)\n", re.MULTILINE)


def without_progress(text):
    return _LINE.sub("", text)


def next_message(stream):
    """The next line of a text or binary stream that shows no progress."""
    lines = (line if isinstance(line, str) else line.decode() for line in stream)
    return next(filter(without_progress, lines), "")
