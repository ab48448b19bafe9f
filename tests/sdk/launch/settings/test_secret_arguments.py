"""Secrets in a program's arguments, from the submitter's plan to the task's."""

import os

from orch.sdk.launch.settings.run_variables import RunVariables
from orch.sdk.launch.settings.secret_arguments import withhold_arguments, withhold_requirements
from orch.task.entry import SECRET_ARGUMENTS, SECRET_REQUIREMENTS, restore_arguments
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


@cases(
    "line, shown",
    a_password=("a @ https://me:p@ss@host/a.whl", "a @ https://<redacted>@host/a.whl"),
    a_token_as_the_user=("git+https://token@host/a@v1", "git+https://<redacted>@host/a@v1"),
    a_signed_url=("https://host/a.whl?sig=abc#sha256=1", "https://host/a.whl?<redacted>#sha256=1"),
    a_secret_in_the_path=("https://host/sesame/a.whl", "https://host/<KEY>/a.whl"),
)
def test_only_the_task_gets_the_credentials_of_a_requirement(monkeypatch, line, shown):
    plain = ["numpy>=2", "git+ssh://git@host/a@v1", "git+https://host/a@v1"]
    assert withhold_requirements({"pip": plain}, VARIABLES) == ({"pip": plain}, VARIABLES)
    plan, variables = withhold_requirements({"pip": [*plain, line]}, VARIABLES)
    assert plan == {"pip": [*plain, shown]}
    monkeypatch.setenv(SECRET_REQUIREMENTS, variables.secrets[SECRET_REQUIREMENTS])
    restore_arguments(SECRET_REQUIREMENTS, into=plan["pip"])
    assert plan == {"pip": [*plain, line]}
