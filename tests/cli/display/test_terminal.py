"""Control characters in user text never reach the terminal; the CLI's own colors do."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orch.cli.display.render import pairs, table
from orch.cli.display.terminal import Output, control, escaped
from orch.task import pipes


def written(text: str, encoding: str = "utf-8") -> bytes:
    raw = io.BytesIO()
    out = Output(io.TextIOWrapper(raw, encoding))
    out.write(text)
    out.flush()
    return raw.getvalue()


def test_only_marked_escape_sequences_reach_the_terminal() -> None:
    text = control("1m") + "a\x1b[2J\x07\r\x9b\u202e" + control("0m") + "\n"
    assert written(text) == b"\x1b[1ma\\x1b[2J\\x07\\r\\u009b\\u202e\x1b[0m\n"


def test_a_newline_cannot_forge_a_row_or_a_field() -> None:
    assert table([("ID", "Status"), ("a\nb\x1b", "dead")]) == "ID        Status\na\\nb\\x1b  dead"
    assert pairs([("Name", "a\nStatus = ok"), ("ID", "1")]) == "Name = a\n       Status = ok\nID   = 1"


@settings(derandomize=True, max_examples=100, deadline=None)
@given(st.text(st.characters(max_codepoint=0x2070)))
def test_escaped_json_keeps_its_value(text: str) -> None:
    assert json.loads(escaped(json.dumps(text, ensure_ascii=False))) == text


@pytest.mark.parametrize(("encoding", "expected"), [("cp1252", b"\xe9\\u2192"), ("ascii", b"\\xe9\\u2192")])
def test_characters_that_the_console_lacks_are_escaped(encoding: str, expected: bytes) -> None:
    assert written("é→", encoding) == expected


def test_json_is_valid_on_a_console_that_is_not_utf8(tmp_path: Path) -> None:
    path = tmp_path / "job.hcl"
    path.write_text('job "a" {\n  meta {\n    note = "é→🙂"\n  }\n}\n', encoding="utf-8")
    program = [sys.executable, "-c", "from orch.cli.main import run; run()", "job", "run", "-output", str(path)]
    done = subprocess.run(program, capture_output=True, check=True, env={**os.environ, "PYTHONIOENCODING": "cp1252"})
    assert json.loads(done.stdout)["Job"]["Meta"] == {"note": "é→🙂"}


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_bulk_output_widens_its_pipe():
    import fcntl

    reader, writer = os.pipe()
    with open(reader, "rb") as source, open(writer, "w") as stream:
        reading = threading.Thread(target=source.read, args=(pipes.USUAL_BYTES + 1,))
        reading.start()
        Output(stream).write_raw(bytes(pipes.USUAL_BYTES + 1))
        reading.join()
        assert fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ) == pipes.WIDE_BYTES
