"""Values of the caller's environment in a function's globals, from a real caller to the task's program."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import dotenv
import pytest

from orch.sdk.launch.functions.withholding import MAX_WHOLE_BYTES
from orch.task.calls.withheld import VARIABLE
from tests.support.cases import cases
from tests.support.projects import write

PACK = """
import json, os, pathlib, sys
from orch.sdk.launch.functions import bundle, withholding
from orch.sdk.launch.settings.run_variables import RunVariables
from orch.sdk.launch.uploads import libraries
given = RunVariables(*json.loads(sys.argv[1]))
made = bundle.pickle_calls(read, [((), {})], environment=bundle.TaskEnvironment(*given))
made, variables = withholding.withhold(made, given, os.environ)
for name, content in {**made.entries, **libraries.task_package()}.items():
    path = pathlib.Path("../local", name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content if isinstance(content, bytes) else content.read_bytes())
print(json.dumps([{**variables.public, **variables.secrets}, any(binding.address for binding in made.bindings)]))
"""
CALL = "import json; from orch_task.calls.program import Program; print(json.dumps(Program().function()))"
LONG = "canary-0123456789"
SHELL = {"APP_KEY": "canary", "APP_LONG": LONG, "APP_PIN": "427"}


@pytest.fixture
def call(tmp_path):
    def python(*words, cwd, **variables):
        env = {**os.environ, **variables}
        done = subprocess.run([sys.executable, *words], cwd=cwd, env=env, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def call(source, *, is_script=False, public=None, secrets=None):
        source = f"import os\n{source}\ndef read(): return X\n"
        main = source if is_script else "from lib import read"
        write(tmp_path / "project", {"lib.py": source, "main.py": main + PACK})
        (tmp_path / "keys").write_text("KEY=canary-of-a-file")
        given = json.dumps([public or {}, secrets or {}])
        variables, can_assign = python("main.py", given, cwd=tmp_path / "project", **SHELL)
        (tmp_path / "keys").unlink()
        local = tmp_path / "local"
        stored = b"".join(path.read_bytes() for path in (local / "lib/orch_calls").iterdir())
        value = python("-c", CALL, cwd=local, PYTHONPATH=f"{local}/lib:{local}/code", **variables)
        return SimpleNamespace(value=value, stored=stored, has_secret=VARIABLE in variables, can_assign=can_assign)

    return call


@cases(
    ("source", "is_script", "value", "hidden"),
    a_token=("X = os.environ.get('APP_KEY')", False, "canary", "canary"),
    an_encoded_token=("X = os.environ['APP_KEY'].upper()", False, "CANARY", "CANARY"),
    a_short_value=("X = 'pin ' + os.getenv('APP_PIN', '')", False, "pin 427", "pin 427"),
    a_computed_name=("X = os.environ.get('app_long'.upper())", False, LONG, LONG),
    a_dotenv_file=(
        "from dotenv import dotenv_values\nX = dotenv_values('../keys').get('KEY')",
        False,
        "canary-of-a-file",
        "canary",
    ),
    a_large_value=(
        f"X = ' ' * {MAX_WHOLE_BYTES} + os.getenv('APP_LONG', '')",
        False,
        " " * MAX_WHOLE_BYTES + LONG,
        LONG,
    ),
    in_the_script=(
        "X = [os.environ['APP_KEY'], 'Bearer ' + os.environ['APP_LONG']]",
        True,
        ["canary", f"Bearer {LONG}"],
        "canary",
    ),
)
def test_a_value_of_the_environment_arrives_but_is_not_stored(call, source, is_script, value, hidden):
    done = call(source, is_script=is_script)
    assert (done.value, done.can_assign) == (value, False)
    assert hidden.encode() not in done.stored


@cases(
    ("file", "read"),
    the_default_file=("project/.env", "dotenv_values()"),
    the_default_file_further_up=(".env", "dotenv_values()"),
    a_named_file=("project/prod.env", "dotenv_values('prod.env')"),
)
def test_a_dotenv_value_in_a_global_of_the_script_is_not_stored(call, tmp_path, file, read):
    write(tmp_path, {file: "DB_PASSWORD=sesame"})
    done = call(f"from dotenv import dotenv_values\nX = {read}", is_script=True)
    assert (done.value, b"sesame" in done.stored) == ({"DB_PASSWORD": "sesame"}, False)


@cases(
    ("files", "source", "is_script"),
    dotenv_outside_site_packages=({}, "from dotenv import dotenv_values\nX = dotenv_values('../keys')['KEY']", False),
    one_key=({}, "import dotenv\nX = dotenv.get_key('../keys', 'KEY')", False),
    another_reader=(
        {"conf/prod.env": "KEY=canary-of-a-file"},
        "X = open('../conf/prod.env').read().partition('=')[2]",
        False,
    ),
    imported_by_the_script=(
        {"project/keys.py": "from dotenv import dotenv_values\nALL = dotenv_values('../keys')"},
        "from keys import ALL\nX = ALL['KEY']\ndef unused(): return ALL",
        True,
    ),
    imported_whole=(
        {"project/keys.py": "from dotenv import dotenv_values\nX = dotenv_values('../keys')['KEY']"},
        "from keys import X",
        True,
    ),
)
def test_a_modules_dotenv_value_is_not_stored(call, tmp_path, request, files, source, is_script):
    write(tmp_path, files)
    if "outside" in request.node.name:
        shutil.copytree(Path(dotenv.__file__).parent, tmp_path / "project/dotenv")
    done = call(source, is_script=is_script)
    assert (done.value, b"canary" in done.stored) == ("canary-of-a-file", False)


def test_a_secret_in_a_global_of_the_script_is_not_stored(call):
    done = call("X = 'emases'[::-1]", is_script=True, secrets={"KEY": "sesame"})
    assert (done.value, b"sesame" in done.stored) == ("sesame", False)


@cases(
    ("source", "public", "value"),
    an_unset_variable=("X = os.getenv('APP_ABSENT', 'default')", {}, "default"),
    a_value_that_env_shows=("X = os.environ['APP_LONG']", {"APP_LONG": LONG}, LONG),
    a_variable_of_the_process=("X = bool(os.environ['PATH'])", {}, True),
)
def test_other_globals_need_no_secret(call, source, public, value):
    done = call(source, public=public)
    assert (done.value, done.has_secret) == (value, False)
