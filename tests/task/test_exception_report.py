"""What a run's Python reports of its end, in real processes."""

import subprocess
import sys

import pytest

from orch.sdk.launch.uploads.libraries import SAVING, saving_package
from orch.task.exception_report import MAX_LENGTH, VARIABLE, take
from tests.support.cases import cases

BROKEN_DEL = "class A:\n  def __del__(self): self.missing\n"
CHILD = "import subprocess, sys\nsubprocess.run([sys.executable, '-c', 'raise KeyError(1)'])\n"
TEE = "import sys\nclass Tee:\n  def write(self, text): sys.__stderr__.write(text)\n  def flush(self): pass\n"
TASK_GROUP = """
import asyncio
async def fail(error): raise error
async def main():
    async with asyncio.TaskGroup() as group:
        group.create_task(fail(KeyError("lr")))
        group.create_task(fail(ExceptionGroup("inner", [OSError("gone")])))
asyncio.run(main())
"""


@pytest.fixture
def python(tmp_path):
    """Runs a program, and returns the process and its report."""
    for name, data in saving_package().items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)

    def run(program, *, is_watched=True):
        variables = {VARIABLE: str(tmp_path / "report"), "PYTHONPATH": f"{tmp_path}/{SAVING}:{tmp_path}/own"}
        (tmp_path / "main.py").write_text(program)
        command = [sys.executable, tmp_path / "main.py"]
        done = subprocess.run(command, env=variables if is_watched else {}, capture_output=True, text=True, check=False)
        return done, take(variables[VARIABLE])

    return run


@cases(
    "program, report",
    an_error_in_del_at_the_exit=(BROKEN_DEL + "a = A()\nraise MemoryError", "MemoryError"),
    a_caught_exception_before_an_exit=(
        "import logging, sys\ntry: open('none')\nexcept OSError: logging.exception('no')\nsys.exit('loss is NaN')",
        "loss is NaN",
    ),
    a_raised_exit_after_an_error_in_del=(BROKEN_DEL + "def f():\n  a = A()\n  raise SystemExit('a\\nb')\nf()", "a\nb"),
    an_error_in_del_before_an_exit_code=(BROKEN_DEL + "def f():\n  a = A()\n  raise SystemExit(1)\nf()", ""),
    a_caught_exit=("import sys\ntry: sys.exit('no')\nexcept SystemExit as e: print(e, file=sys.stderr)\nexit(1)", ""),
    an_exit_through_a_copy_of_stderr=(TEE + "sys.stderr = Tee()\nsys.exit('late')", "late"),
    a_task_group=(TASK_GROUP, "KeyError: 'lr'\nOSError: gone"),
    a_message_of_several_lines=("raise ValueError('\\na\\nb\\nc')", "ValueError: a\nb\nc"),
    a_long_message=("raise OSError('x' * 9999)", "OSError: " + "x" * (MAX_LENGTH - 12) + "..."),
    an_own_excepthook=("import sys\nsys.excepthook = lambda *_: None\n1 / 0", "ZeroDivisionError: division by zero"),
    a_syntax_error=("x =", "SyntaxError: invalid syntax (main.py, line 1)"),
    a_thread=("import threading\nthreading.Thread(target=lambda: 1 / 0).start()\nexit(1)", ""),
    a_child_that_failed_earlier=(CHILD + "sys.exit(1)", ""),
    a_child_of_torchrun=(CHILD + "class ChildFailedError(Exception): pass\nraise ChildFailedError", "KeyError: 1"),
)
def test_the_report_has_what_ended_the_program(python, program, report):
    done, reported = python(program)
    assert (done.returncode, reported) == (1, report)


@pytest.mark.parametrize("end", ["1 / 0", "exit('why')"])
def test_the_program_prints_the_same(python, end):
    program = f"import sys, warnings\nwarnings.warn('w', stacklevel=2)\nprint(sys.stderr.write('abc'))\n{end}"
    watched, plain = python(program)[0], python(program, is_watched=False)[0]
    assert (watched.returncode, watched.stdout, watched.stderr) == (plain.returncode, plain.stdout, plain.stderr)


def test_another_sitecustomize_is_still_imported(python, tmp_path):
    (tmp_path / "own").mkdir()
    (tmp_path / "own/sitecustomize.py").write_text("MARK = 'own'")
    assert python("import sitecustomize\nexit(sitecustomize.MARK)")[1] == "own"
