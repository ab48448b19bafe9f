"""Which of a run's variables are secrets, and what the task's `env` block shows."""

from unittest.mock import ANY

import pytest

from orch.model.errors import BadRequest
from orch.model.run_data.names import MAX_VARIABLE_BYTES
from orch.sdk.launch.settings.env_files import RECORD
from orch.sdk.launch.settings.run_variables import RunVariables, variables_of
from tests.support.cases import cases
from tests.support.projects import write

LONG = "/made-up-key-0123456789"
SHELL = {"TOKEN": "canary", "LONG": LONG, "DEBUG": "1", "BLANK": "", "HOME": "/home/me", "BYTES": "\udcff"}
FILES = {
    "first": "A=first\nB=first\nC=first",
    "second": "B=${A}2\nC=second",
    "token": "TOKEN=filed\nURL=db/${TOKEN}",
    "own": "DATA=${HOME}/data\nMORE=${DATA}/more\nID=${NOMAD_ALLOC_ID:-none}\nHOME",
    "plain": "EMPTY=\nCUDA_VISIBLE_DEVICES=0",
}


@pytest.fixture
def variables(tmp_path):
    write(tmp_path, FILES)
    return lambda settings: variables_of(settings, tmp_path, {**SHELL, "PROJECT": str(tmp_path)})


@cases(
    ("settings", "public", "secrets"),
    a_written_value=({"env": {"A": "written", "N": 3}}, {"A": "written", "N": 3}, {}),
    a_name_alone=({"env": {"TOKEN": None, "DEBUG": None}}, {}, {"TOKEN": "canary", "DEBUG": "1"}),
    an_empty_variable_of_the_shell=({"env": {"BLANK": None}}, {"BLANK": ""}, {}),
    a_value_that_the_shell_has_expanded=({"env": {"TOKEN": "canary"}}, {}, {"TOKEN": "canary"}),
    a_long_value_in_another_variable=({"env": {"URL": f"u:{LONG}@db"}}, {}, {"URL": f"u:{LONG}@db"}),
    a_coincidence=({"env": {"DEBUG": "1", "BIRD": "canary"}}, {"DEBUG": "1", "BIRD": "canary"}, {}),
    a_written_value_for_regions=({"env": {"TOKEN": "other"}, "regions": ["a", "b"]}, {"TOKEN": "other"}, {}),
    a_later_file_wins_and_env_wins_over_files=(
        {"env_file": ["first", "second"], "env": {"C": "flag"}},
        {"C": "flag"},
        {"A": "first", "B": "first2"},
    ),
    the_shell_wins_over_a_file=({"env_file": "token"}, {}, {"TOKEN": SHELL["TOKEN"], "URL": f"db/{SHELL['TOKEN']}"}),
    a_named_secret_wins_over_a_file=(
        {"env_file": "token", "secrets": ["TOKEN"]},
        {},
        {"TOKEN": "canary", "URL": "db/canary"},
    ),
    a_named_secret_from_a_file=({"env_file": "second", "secrets": ["C"]}, {}, {"B": "2", "C": "second"}),
    a_secret_from_a_file_wins_over_env=(
        {"env_file": "second", "secrets": ["C"], "env": {"C": "flag"}},
        {},
        {"B": "2", "C": "second"},
    ),
    a_reference_to_an_interpolated_value=(
        {"env_file": "token", "env": {"TOKEN": "${meta.rack}"}},
        {"TOKEN": "${meta.rack}"},
        {"URL": "db/${run:TOKEN}"},
    ),
    the_runs_own_variables=(
        {"env_file": "own"},
        {},
        {"DATA": "${run:HOME}/data", "MORE": "${run:HOME}/data/more", "ID": "${run:NOMAD_ALLOC_ID:-none}"},
    ),
    what_needs_no_secret=({"env_file": "plain"}, {"EMPTY": "", "CUDA_VISIBLE_DEVICES": "0"}, {}),
    a_secret_is_not_interpolated=({"secrets": {"A": "${HOME}"}}, {}, {"A": "${HOME}"}),
)
def test_variables(variables, settings, public, secrets):
    found = variables(settings)
    assert (RECORD in found.public) == ("env_file" in settings)
    assert found == ({**public, RECORD: ANY} if RECORD in found.public else public, secrets)


def test_a_run_passes_on_the_env_file_that_it_has_got_without_the_file(variables, tmp_path, monkeypatch):
    parent, code = variables({"env_file": "second"}), tmp_path / "code"
    monkeypatch.setenv(RECORD, parent.public[RECORD].replace("${run:PWD}", str(code)))
    assert variables_of({"env_file": "../second"}, code / "sub", parent.secrets).secrets == parent.secrets
    with pytest.raises(BadRequest, match="cannot read the env file"):
        variables_of({"env_file": "first"}, code, parent.secrets)


def test_a_local_path_is_no_secret(variables, tmp_path):
    assert not variables({"env": {"PROJECT": str(tmp_path)}}).secrets


def test_the_job_has_references_in_place_of_secrets(variables):
    given = variables({"env": {"URL": "db/${TOKEN}/${meta.rack}", "TOKEN": None, "PATH": "./bin:${PATH}"}})
    assert given.task_env() == {
        "TOKEN": "${secret.run.TOKEN}",
        "URL": "db/${secret.run.TOKEN}/${meta.rack}",
        "ORCH_RUN_PATH": "./bin:${run:PATH}",
    }


def test_the_packages_are_read_with_the_values_that_are_known_here(variables):
    given = variables({"env": {"N": 3, "UV_CACHE_DIR": "${HOME}/uv"}, "secrets": {"UV_FIND_LINKS": "wheels"}})
    assert given.known_values == {"N": "3", "UV_FIND_LINKS": "wheels"}


@cases(
    ("settings", "error"),
    a_missing_variable=({"env": {"ABSENT": None}}, "ABSENT is not set here"),
    an_empty_secret=({"secrets": ["BLANK"]}, "BLANK is not set here"),
    a_value_in_place_of_a_name=({"secrets": ["A=private"]}, "export A, and pass only the name$"),
    a_number=({"secrets": {"A": 1}}, "A must be a string"),
    a_nul=({"secrets": {"A": "\0"}}, "A has a NUL"),
    bytes_of_another_encoding=({"secrets": ["BYTES"]}, "BYTES is not UTF-8"),
    too_much=({"secrets": {"A": "a", "B": "b" * (MAX_VARIABLE_BYTES - 2)}}, "The largest is B"),
    regions=({"env_file": "first", "regions": ["a", "b"]}, "This run has A, B, C: omit regions"),
    the_shells_value_in_regions=({"env": {"TOKEN": "canary"}, "regions": ["a"]}, "This run has TOKEN: .* unset"),
)
def test_errors(variables, settings, error):
    with pytest.raises(BadRequest, match=error):
        variables(settings).check(has_regions="regions" in settings)


def test_secrets_may_fill_a_variable():
    assert RunVariables({}, {"A": "a" * (MAX_VARIABLE_BYTES - 1)}).check(has_regions=False) is None
