"""How a program's declaration of a save reaches the node's script."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from orch.task import saving
from orch.task.calls import standin
from tests.support.cases import cases
from tests.support.projects import write


def node_script(text):
    Path("script").write_text(text)
    os.environ["ORCH_SAVE_COMPLETE"] = "script"


@pytest.mark.parametrize("module", [saving, standin])
def test_the_script_gets_the_wish_to_wait(local, capfd, module):
    module.save_complete(wait=True)  # outside a task
    node_script('echo "declared$*"')
    module.save_complete()
    module.save_complete(wait=True)
    assert capfd.readouterr() == ("declared\ndeclared-wait\n", "")


@cases(
    "script, reason",
    rejection=("echo 'orch: over the quota' >&2; exit 1", "over the quota"),
    kill=("kill -KILL $$", "the declaration of a save was interrupted"),
)
def test_only_a_program_that_waits_gets_an_error_after_a(local, capfd, script, reason):
    node_script(script)
    with pytest.raises(OSError, match=f"^{reason}$"):
        saving.save_complete(wait=True)
    saving.save_complete()
    assert f"orch: {reason}\n" in capfd.readouterr().err


@cases(
    "files, printed",
    no_other_orch=({}, "copy/orch/__init__.py"),
    an_installed_package=({"site/orch/__init__.py": "from orch import part", "site/orch/part.py": ""}, "site/orch/"),
    a_module_of_the_project=({"orch.py": ""}, "orch.py"),
    a_namespace_package_of_the_project=({"orch/part.py": ""}, "None"),
)
def test_the_module_that_a_program_imports_as_orch_with(local, files, printed):
    write(local, {"copy/orch/__init__.py": Path(saving.__file__).read_text(), **files})
    program = "import sys; sys.path.append('site'); import orch; print(orch.__file__)"
    output = subprocess.check_output([sys.executable, "-S", "-c", program], env={"PYTHONPATH": "copy"}, cwd=local)
    assert output.decode().removeprefix(f"{local}/").startswith(printed)


def test_python_runs_the_main_module_of_another_orch(local):
    write(local, {"copy/orch/__init__.py": Path(saving.__file__).read_text()})
    write(local, {"site/orch/__init__.py": "", "site/orch/__main__.py": "print('main')"})
    path = {"PYTHONPATH": os.pathsep.join(["copy", "site"])}
    assert subprocess.check_output([sys.executable, "-S", "-m", "orch"], env=path, cwd=local) == b"main\n"


def test_a_declaration_does_not_take_the_programs_input(local):
    node_script("#!/bin/sh\ncat > /dev/null")
    Path("script").chmod(0o755)
    program = "import saving; saving.save_complete(); print(input())"
    shutil.copy(saving.__file__, "saving.py")
    assert subprocess.check_output([sys.executable, "-S", "-c", program], input="row", text=True) == "row\n"
