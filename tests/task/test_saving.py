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
    "python, before, after",
    orch=("true", "own", "own"),
    no_orch=("false", "own", "own:copy"),
    no_orch_and_no_path=("false", "", "copy"),
)
def test_path_of_an_interpreter_with(local, python, before, after):
    os.environ["PYTHONPATH"] = before
    saving.offer_as_orch(python, "copy")
    assert os.environ["PYTHONPATH"] == after


def test_neither_a_declaration_nor_the_search_for_orch_takes_the_programs_input(local):
    node_script("#!/bin/sh\ncat > /dev/null")
    Path("script").chmod(0o755)
    program = "import saving; saving.save_complete(); saving.offer_as_orch('./script', ''); print(input())"
    shutil.copy(saving.__file__, "saving.py")
    assert subprocess.check_output([sys.executable, "-S", "-c", program], input="row", text=True) == "row\n"
