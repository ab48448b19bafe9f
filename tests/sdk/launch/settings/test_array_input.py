"""Item files that are read in blocks, tables, other tools' braces, and the paths that a worker sends."""

import io
import re
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import BadRequest
from orch.node.task_hooks.items import checked_path
from orch.sdk.launch.settings import array_items, arrays
from orch.sdk.launch.settings.array_tables import parse_table
from orch.task.items.item_plan import field_variables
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
    "command",
    [["bash", "job.sh", "{}"], ["sh", "-c", "echo {} $ORCH_ARRAY_INDEX", "x" * 5000], ["train", "{ }", "${#}"]],
)
def test_braces_are_left_to_a_program_that_reads_its_item(command, tmp_path):
    (tmp_path / "job.sh").write_text("echo $SLURM_ARRAY_TASK_ID\n")
    assert arrays.prepare({"array": "0-2", "working_dir": tmp_path}, command).kind["array"]["items"] == 3


@pytest.mark.parametrize("path", ["", "/etc", "secrets/a", "local/../secrets", "local//a", "local/\0", "local/\ud800"])
def test_a_worker_names_only_paths_below_local(path):
    with pytest.raises(BadRequest):
        checked_path(path)


@cases(
    "command, has_lines, end",
    braces_for_an_index=(["gzip", "{}.txt"], False, "$ORCH_ARRAY_INDEX\"'"),
    braces_for_a_line_in_a_shell=(["sh", "-c", "gzip {}"], True, "$ORCH_ARRAY_LINE\"'"),
    braces_for_an_index_in_a_shell=(["sh", "-c", "train --seed {}"], False, "$ORCH_ARRAY_INDEX\"'"),
    a_form_of_gnu_parallel=(["convert", "{.}.png"], True, "$ORCH_ARRAY_LINE\"'"),
)
def test_braces_are_rejected_with_advice_for_the_kind_of_array(tmp_path, command, has_lines, end):
    with pytest.raises(BadRequest, match=re.escape(end)):
        arrays.prepare({"working_dir": tmp_path, **({"each": ["a"]} if has_lines else {"array": "0"})}, command)


def records(text, delimiter=","):
    columns, lines = parse_table(text, delimiter, "the file")
    return [
        {name.decode().split("_", 3)[3]: cell.decode() for name, cell in field_variables(columns, line).items()}
        for line in lines
    ]


@cases(
    "text, delimiter",
    plain=('prompt,top k\n"a, ""b""\nc",1\nd,\n', ","),
    windows=('prompt,top k\r\n"a, ""b""\r\nc",1\r\nd,', ","),
    semicolons_and_empty_cells=(';;\n prompt ;top k;\n"a, ""b""\nc";1;\n;;\nd;;\n', ","),
    declared_separator=('sep=|\nprompt|top k\n"a, ""b""\nc"|1\nd|\n', ","),
    tabs=('prompt\ttop k\n"a, ""b""\nc"\t1\nd\t\n', "\t"),
)
def test_a_table_has_an_item_for_each_record(text, delimiter):
    assert records(text, delimiter) == [{"PROMPT": 'a, "b"\nc', "TOP_K": "1"}, {"PROMPT": "d", "TOP_K": ""}]


@cases(
    "text, record",
    a_space_in_a_cell=("id,word\n1, Paris\n", {"ID": "1", "WORD": " Paris"}),
    spaces_after_separators=('id, word\n1, "a,b"\n', {"ID": "1", "WORD": "a,b"}),
    accents=("Größe,année\n1,2\n", {"GROSSE": "1", "ANNEE": "2"}),
    other_scripts=("id,学习率,批量 2\n1,2,3\n", {"ID": "1", "2": "2", "3": "3"}),
    the_index_of_pandas=(",rate\n0,0.1\n", {"1": "0", "RATE": "0.1"}),
)
def test_each_cell_arrives_whole_in_a_variable_that_a_shell_can_name(text, record):
    assert records(text) == [record]


@cases(
    "text, error",
    no_header=("0.1,3\n0.2,4\n", "line 1 of the file is the header, but its column 1 is '0.1'"),
    a_title=("Sweep,\nrate,seed\n0.1,3\n", "line 2 of the file has 2 cells, but the header has 1"),
    a_short_record=('a,b\n"x\ny",1\nz\n', "line 4 of the file has 1 cells"),
    an_open_quote=('a,b\n1,2\n"x,3\n', "record in line 3"),
    equal_names=("top k,Top-K\n1,2\n", "both be ORCH_ARRAY_FIELD_TOP_K"),
    only_a_header=("a,b\n", "has no items"),
)
def test_a_bad_table_is_rejected_with_its_line(text, error):
    with pytest.raises(BadRequest, match=error):
        records(text)


@given(st.text('ab1,;\t"\n\r \0'), st.sampled_from(",\t"))
def test_any_text_gives_whole_records_or_an_error(text, delimiter):
    with suppress(BadRequest):
        assert len({tuple(record) for record in records(text, delimiter)}) == 1
