"""The variables of dotenv files, compared with those of python-dotenv."""

import io
import os
from contextlib import suppress
from unittest.mock import patch

import pytest
from dotenv import load_dotenv
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.env_files import read_env_files

ENV = """# comment\nexport A=1 # note\nB = 'x # y'\n\nC="two\nlines\\t\\""\nURL=a#b=c\nEMPTY=\nOWN\nABSENT\n"""
SHELL = {"OWN": "mine"}
PIECES = ["${A}", "${B:-b}", "${OWN}", "${UNSET}", "$A", "${", "}", "\\$", "\\n", "\\\\", " #", "x", "é"]
LINES = st.tuples(
    st.sampled_from(["A", "B", "OWN"]), st.sampled_from(["", "'", '"']), st.lists(st.sampled_from(PIECES), max_size=4)
)
reusing_the_directory = settings(suppress_health_check=[HealthCheck.function_scoped_fixture])


@pytest.fixture
def read(tmp_path):
    def read(text, encoding="utf-8"):
        (tmp_path / "env").write_bytes(text.encode(encoding))
        return read_env_files([tmp_path / "env"], {}, SHELL)

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_an_env_file_is_read_however_it_was_saved(read, encoding, ending):
    expected = {"A": "1", "B": "x # y", "C": 'two\nlines\t"', "URL": "a#b=c", "EMPTY": "", "OWN": "mine"}
    assert read(ENV.replace("\n", ending), encoding) == expected


@reusing_the_directory
@given(st.lists(LINES, max_size=4))
def test_the_values_are_those_of_load_dotenv(read, lines):
    text = "".join(f"{name}={quote}{''.join(pieces)}{quote}\n" for name, quote, pieces in lines)
    with patch.dict(os.environ, SHELL, clear=True):
        load_dotenv(stream=io.StringIO(text))
        expected = dict(os.environ)
    assert {**SHELL, **read(text)} == expected


@pytest.mark.parametrize("text", ["OWN=file\nA=${OWN}", "A=1\nA\nB=${A:-unused}", "OWN=\nOWN\nA=${OWN}"])
def test_the_shell_and_a_bare_name_decide_as_in_load_dotenv(read, text):
    with patch.dict(os.environ, SHELL, clear=True):
        load_dotenv(stream=io.StringIO(text))
        expected = dict(os.environ)
    assert {**SHELL, **read(text)} == expected


def test_an_overridden_variable_is_named_without_its_values(read, caplog):
    read("OWN=mine")
    read("OWN=file")
    assert caplog.messages == ["Your shell overrides these variables of the env file: OWN"]


@pytest.mark.parametrize("line", ['A="private', "A='private'x", "private+key=", "A: private", "A=private\0"])
def test_an_error_names_the_line_but_no_value(read, line):
    with pytest.raises(BadRequest, match="env, line 3") as error:
        read(f"B=1\n\n{line}\n")
    assert "private" not in str(error.value).partition("line 3")[2]


def test_an_unreadable_file_is_an_error(read, tmp_path):
    with pytest.raises(BadRequest, match="line 1 is not valid text"):
        read("A=é", "latin-1")
    with pytest.raises(BadRequest, match=r"cannot read the env file .*absent: no such file"):
        read_env_files([tmp_path / "absent"], {}, {})


@reusing_the_directory
@given(st.text("A=#'\"\\ \n\r\0export${}:-"))
def test_any_text_gives_variables_or_an_error(read, text):
    with suppress(BadRequest):
        assert all(name and "\0" not in value for name, value in read(text).items())
