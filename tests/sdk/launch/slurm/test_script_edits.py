"""What the edited lines of a Slurm script do in a real shell."""

import random
import subprocess
import sys

import pytest

from orch.sdk.launch.slurm.script_edits import edited_lines
from orch.task.slurm.commands import REJECT

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a POSIX shell")
NEEDS = [
    ("source venv/bin/activate", "activate"),
    ('true && . "$HOME/my env/bin/activate" 2>/dev/null # note', "activate"),
    ("source activate ml", "activate"),
    ("if true; then source $(echo /absent)/bin/activate; fi", "activate"),
    ("workon absent", "activate"),
    ("spack load absent", "module"),
    (". ${ABSENT}/setup.sh", "source"),
    ("cd /absent", "cd"),
]


@pytest.fixture
def run(tmp_path):
    def run(text, *ignored):
        lines = text.splitlines()
        for number, line in edited_lines(text, ignored):
            lines[number - 1] = line
        (tmp_path / REJECT).write_text('#!/bin/sh\necho rejected "$@"; kill $PPID')
        (tmp_path / REJECT).chmod(0o755)
        variables = {"HOME": str(tmp_path), "PATH": f"{tmp_path}:/usr/bin:/bin"}
        command = ["bash", "-c", "\n".join(lines)]
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True).stdout

    return run


@pytest.mark.parametrize(("line", "name"), NEEDS)
def test_an_ignored_command_does_not_end_the_script(run, line, name):
    assert run(f"set -e\n{line}\necho went on", name) == "went on\n"


@pytest.mark.parametrize(("line", "name"), NEEDS)
def test_a_command_that_the_run_cannot_satisfy_ends_the_script(run, line, name):
    assert run(f"true\n{line}\necho went on") == f"rejected {name} 2\n"


def test_the_rest_of_an_ignored_environment_is_skipped_too(run):
    text = "set -e\nsource ~/.bashrc\nsource env/bin/activate && echo trained\ndeactivate\necho $?"
    assert run(text, "activate") == "trained\n0\n"


def test_a_file_that_exists_is_read_with_the_scripts_arguments(run, tmp_path):
    (tmp_path / "activate").write_text("declare FIRST=$1; shift")
    for ignored in ((), ("activate",)):
        assert run("set -- a b\nsource ./activate\necho $FIRST $1", *ignored) == "a b\n"


@pytest.mark.parametrize(
    "text",
    [
        "echo 'a; source env/bin/activate' # ; cd /absent",
        "cat <<END\nsource env/bin/activate\nEND",
        "source env/bin/activate 2>/dev/null || source other",
        "if source env/bin/activate; then date; fi",
        "source env/bin/activate \\\n  ml",
        "workon() { date; }; case $1 in workon) date;; esac",
        "#!/bin/tcsh\nsource env/bin/activate",
    ],
)
def test_other_lines_stay(text):
    assert edited_lines(text, ()) == edited_lines(text, ("activate",)) == []


def test_an_edit_of_random_text_only_inserts():
    pieces = [*"\"'`$(){};&|#<>\\ \n", "source ", ". ", "cd ", "/a", "x/activate", "activate", "workon ", "then "]
    generator = random.Random(1)
    for _ in range(3000):
        text = "".join(generator.choices(pieces, k=generator.randrange(14)))
        for number, line in edited_lines(text, generator.choice([(), ("activate", "cd", "source")])):
            rest = iter(line)
            assert all(character in rest for character in text.split("\n")[number - 1].replace(" ", "")), text
