"""The references that a run's launcher resolves."""

import os
from unittest.mock import patch

from orch.task import environment
from orch.task.late_variables import LateVariables
from tests.support.cases import cases

TASK = {"HOME": "/local/home", "PATH": "/bin", "NOMAD_DC": "east"}


@cases(
    ("given", "for_installers", "for_program"),
    no_reference=({"A": "${HOME}"}, {"A": "${HOME}", "PATH": "/bin"}, {"A": "${HOME}", "PATH": "/venv/bin:/bin"}),
    home_and_directory=({"A": "${run:HOME}:${run:PWD}"}, {"A": "/local/home:/code"}, {"A": "/local/home:/code"}),
    defaults=({"A": "${run:NOMAD_DC:-x} ${run:NOMAD_Y:-y}${run:NOMAD_Z}"}, {"A": "east y"}, {"A": "east y"}),
    another_late_variable=({"A": "${run:B}/a", "B": "${run:HOME}/b"}, {}, {"A": "/local/home/b/a"}),
    a_path_in_front=(
        {"ORCH_RUN_PATH": "./bin:${run:PATH}"},
        {"PATH": "./bin:/bin", "ORCH_RUN_PATH": None},
        {"PATH": "./bin:/venv/bin:/bin"},
    ),
    a_new_path_keeps_the_interpreter=({"ORCH_RUN_PATH": "${run:PWD}"}, {"PATH": "/code"}, {"PATH": "/venv/bin:/code"}),
    a_copy_of_the_path=({"A": "${run:PATH}"}, {"A": "/bin"}, {"A": "/venv/bin:/bin"}),
)
def test_references(given, for_installers, for_program):
    with patch.dict(os.environ, TASK | given, clear=True):
        late = LateVariables("/code")
        assert {name: os.environ.get(name) for name in for_installers} == for_installers
        environment.prefer("/venv/bin/python")
        late.follow_interpreter()
        assert {name: os.environ.get(name) for name in for_program} == for_program
