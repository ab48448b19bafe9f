"""Item files that are read in blocks, warnings about other tools' habits, and the paths that a worker sends."""

import io

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import BadRequest
from orch.node.task_hooks.items import checked_path
from orch.sdk.launch.settings import array_items, arrays
from orch.sdk.launch.settings.array_habits import habit_warnings
from tests.support.cases import cases


class Endless(io.BufferedIOBase):
    def __init__(self, text):
        self.text = text

    def read(self, size):
        return self.text * (size // len(self.text))


@pytest.mark.parametrize(("text", "limit"), [(b"y\n", "MAX_ITEMS"), (b"\r", "MAX_ITEMS"), (b"y", "MAX_LIST_BYTES")])
def test_endless_input_is_rejected(text, limit, monkeypatch):
    monkeypatch.setattr(array_items, limit, 1000)
    with pytest.raises(BadRequest, match="the input is too long"):
        arrays.prepare({"each": Endless(text)})


@given(st.text("aé \r\n"), st.sampled_from(["utf-8", "utf-8-sig", "utf-16", "utf-32"]), st.integers(4, 9))
def test_lines_do_not_depend_on_the_blocks(text, encoding, size):
    text = f"first{text}"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(array_items, "BLOCK_BYTES", size)
        lines = array_items.parse_lines(text.encode(encoding), "list")
    assert lines == [line.rstrip().encode() for line in text.splitlines() if line.strip()]


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (["bash", "job.sh"], ["#SBATCH", "SLURM_ARRAY_TASK_ID"]),
        (["gzip", "{}.txt"], ["{}"]),
        (["sh", "-c", "SLURM_ARRAY_TASK_ID=$ORCH_ARRAY_INDEX ./train"], []),
        (["sh", "-c", "echo {} > config.json", "x" * 5000], []),
    ],
)
def test_habits_of_other_tools_are_named(command, expected, tmp_path, caplog):
    (tmp_path / "job.sh").write_text("#!/bin/bash\n#SBATCH --mem=4G\necho $SLURM_ARRAY_TASK_ID\n")
    arrays.prepare({"array": "0-2", "working_dir": tmp_path}, command)
    assert all(word in message for word, message in zip(expected, caplog.messages, strict=True))


@pytest.mark.parametrize("path", ["", "/etc", "secrets/a", "local/../secrets", "local//a", "local/\0", "local/\ud800"])
def test_a_worker_names_only_paths_below_local(path):
    with pytest.raises(BadRequest):
        checked_path(path)


@cases(
    "command, has_lines, end",
    braces_for_an_index=(["gzip", "{}.txt"], False, "$ORCH_ARRAY_INDEX\"'"),
    braces_for_a_line_in_a_shell=(["sh", "-c", "gzip {}"], True, "$ORCH_ARRAY_LINE\"'"),
    resources_of_a_ported_script=(["sh", "-c", "#SBATCH --mem=4G\necho $ORCH_ARRAY_LINE {}"], True, "-gpus"),
)
def test_the_advice_fits_the_kind_of_array(tmp_path, caplog, command, has_lines, end):
    arrays.prepare({"working_dir": tmp_path, **({"each": ["a"]} if has_lines else {"array": "0"})}, command)
    (warning,) = caplog.messages
    assert warning.endswith(end)


def test_a_file_outside_the_working_directory_is_not_searched_for_habits(tmp_path):
    (tmp_path / "job.sh").write_text("#SBATCH --mem=4G")
    assert habit_warnings([str(tmp_path / "job.sh"), "\0"], tmp_path / "project", has_lines=False) == []


def test_a_list_has_a_limit_in_bytes(monkeypatch):
    monkeypatch.setattr(array_items, "MAX_LIST_BYTES", 10)
    with pytest.raises(BadRequest, match="list is too long"):
        array_items.parse_lines(b"a line that is longer", "list")


def test_joined_files_lose_their_byte_order_marks_and_keep_their_tabs():
    assert array_items.parse_lines("a\t\n".encode("utf-8-sig") * 2, "list") == [b"a\t"] * 2


def test_an_error_names_its_line_also_in_a_later_block(monkeypatch):
    monkeypatch.setattr(array_items, "BLOCK_BYTES", 4)
    with pytest.raises(BadRequest, match="line 6 of list"):
        array_items.parse_lines(b"a\nb\n\nc\nd\n\0", "list")


def test_a_fraction_is_no_number_of_workers():
    with pytest.raises(BadRequest, match="a whole number from 1"):
        arrays.prepare({"array": "0-9", "max_parallel": 1.5})
