"""Secrets in a program's arguments, from the submitter's plan to the task's."""

import os

from orch.sdk.launch.settings.run_variables import RunVariables
from orch.sdk.launch.settings.secret_arguments import withhold_arguments
from orch.task.entry import SECRET_ARGUMENTS, restore_arguments
from tests.support.cases import cases

LONG = "canary-0123456789"
VARIABLES = RunVariables({"MODEL": "a-model-with-a-long-name"}, {"KEY": "sesame", "URL": "db://sesame@x", "ON": "1"})
SHELL = {"HF_TOKEN": LONG, "MODEL": "a-model-with-a-long-name", "USER": "alice", "FILE": __file__}


@cases("kind, start", a_command=("command", ["prog"]), a_script=("script", ["--", "sesame.py"]))
@cases(
    "word, shown",
    a_secret=("sesame", "<KEY>"),
    inside_a_word=("--auth=Bearer sesame,sesame\udcff", "--auth=Bearer <KEY>,<KEY>\udcff"),
    a_secret_that_contains_another=("db://sesame@x", "<URL>"),
    a_long_value_of_the_shell=(LONG, "<HF_TOKEN>"),
)
def test_the_plan_has_the_name_and_the_task_gets_the_value(monkeypatch, kind, start, word, shown):
    plan, variables = withhold_arguments({kind: [*start, "-v", word]}, VARIABLES, SHELL)
    assert plan == {kind: [*start, "-v", shown]}
    monkeypatch.setenv(SECRET_ARGUMENTS, variables.secrets[SECRET_ARGUMENTS])
    restore_arguments(into=plan[kind])
    assert (plan[kind], SECRET_ARGUMENTS in os.environ) == ([*start, "-v", word], False)


@cases(
    "plan",
    short_values={"command": ["prog", "1", "alice"]},
    a_value_that_the_job_shows={"command": ["prog", SHELL["MODEL"]]},
    a_local_path={"command": ["prog", SHELL["FILE"]]},
    a_function={"calls": 1},
)
def test_other_arguments_need_no_secret(plan):
    assert withhold_arguments(plan, VARIABLES, SHELL) == (plan, VARIABLES)
