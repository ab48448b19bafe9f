"""A run installs from the indexes that the submitter's shell names, and not their packages' public namesakes."""

from pathlib import Path

from orch.sdk.launch.settings.run_variables import variables_of
from tests.support.cases import cases

PIP = {"PIP_INDEX_URL": "https://user:word@private.example/simple"}
UV = {"UV_INDEX": "https://private.example/simple"}


@cases(
    "settings, shell, sent",
    requirements_get_pips_index=({"requirements": "req.txt"}, PIP | UV, PIP),
    requirements_get_uvs_index_without_one_of_pip=({"pip": ["featlib"]}, UV, UV),
    a_project_gets_uvs_index=({"project": "."}, PIP | UV, UV),
    a_run_without_packages_gets_none=({}, PIP | UV, {}),
    an_empty_variable_is_no_index=({"pip": ["featlib"]}, {"PIP_INDEX_URL": ""}, {}),
    the_runs_own_index_wins=({"pip": ["featlib"], "env": {"UV_DEFAULT_INDEX": "https://own.example"}}, PIP, {}),
)
def test_indexes_of_the_shell(settings, shell, sent):
    assert variables_of(settings, Path(), shell).secrets == sent
