"""A partly read file is sent to a run, unless the file is the script that a shell reads."""

import os
import subprocess
import sys

import pytest

from orch.sdk.script import input_origin
from tests.support.cases import cases
from tests.support.projects import write

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

PROBE = f"""{sys.executable} -S -c 'import runpy; print(runpy.run_path("{input_origin.__file__}")["is_script"](0))'"""


@pytest.mark.parametrize(
    ("line", "text", "expected"),
    [
        ("bash <file", f"{PROBE}\n# rest\n", "True"),
        ("bash -eo pipefail -s word <file", f"x=$({PROBE}); echo $x\n# rest\n", "True"),
        (f"{{ read header; {PROBE}; true; }} <file", "n\n1\n", "False"),
        (f"{{ read line; {PROBE}; true; }} <file", "orch run a.py\nsecret\n", "True"),
    ],
    ids=["script", "subshell", "rows", "commands"],
)
def test_a_script_is_told_from_data(tmp_path, line, text, expected):
    (tmp_path / "file").write_text(text)
    assert subprocess.check_output(["bash", "-c", line], cwd=tmp_path, text=True).strip() == expected


@cases(
    "line, expected",
    a_bare_shell=("/bin/bash", True),
    options=("bash --norc -e +x", True),
    an_option_with_a_name=("bash -eo pipefail -O extglob", True),
    arguments_after_s=("sh -s -- word", True),
    a_command=("bash -sc true", False),
    an_interactive_shell=("zsh -i", False),
    a_script_file=("bash -e deploy.sh", False),
    another_program=("python", False),
    no_command_line=("", False),
)
def test_which_shells_read_commands_from_their_input(line, expected):
    assert input_origin.reads_commands(line.encode().split()) == expected


@cases(
    "consumed, expected",
    a_shebang=(b"#!/bin/sh\n", True),
    the_own_command=(b"cd src\norch  run a.py\n", True),
    rows=(b"torch run\n#!\n", False),
)
def test_only_the_part_that_was_read_tells_a_script_and_the_offset_stays(tmp_path, consumed, expected):
    (tmp_path / "file").write_bytes(consumed + b"orch run b.py\n")
    with (tmp_path / "file").open("rb", buffering=0) as file:
        file.seek(len(consumed))
        assert (input_origin.is_script(file.fileno()), file.tell()) == (expected, len(consumed))


def test_an_input_is_inherited_only_if_it_is_the_parents_input(tmp_path, monkeypatch):
    """The child `cat` stands for the parent."""
    (tmp_path / "file").touch()
    reader, writer = os.pipe()
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent,
        os.fdopen(reader) as other_pipe,
        os.fdopen(writer, "w"),
        (tmp_path / "file").open() as file,
    ):
        monkeypatch.setattr(os, "getppid", lambda: parent.pid)
        descriptors = [stream.fileno() for stream in (parent.stdin, parent.stdout, other_pipe, file)]
        assert list(map(input_origin.is_input_of_parent, descriptors)) == [True, False, False, False]


@cases(
    "script, expected",
    a_command_that_another_script_starts=("bash probe", "True"),
    a_subshell_that_reads_rows=("(read header; bash probe; true) <rows", "False"),
    a_shell_with_job_control=("trap '' TTOU; { read header; bash probe; } <rows", "False"),
)
def test_only_an_ancestor_that_reads_its_commands_from_the_input_makes_a_script(tmp_path, script, expected):
    write(tmp_path, {"script": f"{script}\n# rest\n", "probe": f"{PROBE}\ntrue\n", "rows": "n\n1\n"})
    with (tmp_path / "script").open() as file:
        assert subprocess.check_output(["bash"], stdin=file, cwd=tmp_path, text=True).strip() == expected


def test_the_own_command_is_found_at_the_end_of_a_long_script(tmp_path):
    with (tmp_path / "file").open("w+b", buffering=0) as file:
        file.write(b"\n" * input_origin.SCRIPT_BYTES + b"orch run a.py\n")
        assert input_origin.is_script(file.fileno())


def test_an_input_has_no_known_origin_where_the_parent_cannot_be_inspected(monkeypatch):
    monkeypatch.setattr(os, "getppid", lambda: 0)
    reader, writer = os.pipe()
    with os.fdopen(reader), os.fdopen(writer, "w"):
        assert not input_origin.is_input_of_parent(reader)
