"""Command lookup, help, and one-line errors."""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from orch.cli import tree
from orch.cli.command import load
from orch.cli.completion import complete
from orch.cli.examples import EXAMPLES
from orch.cli.flags import parse
from tests.support.cli import Run

HEAVY = ("ray", "numpy", "aiohttp", "pydantic", "rich")


def test_every_command_in_the_tree_loads_and_has_help() -> None:
    for name, entry in tree.COMMANDS.items():
        if entry.target:
            command = load(name)
            assert command.run.__doc__, name
            names = [flag.name for flag in command.flags]
            assert len(names) == len(set(names)), f"{name} has a flag twice"
    assert all(target in {*tree.COMMANDS, *tree.UNSUPPORTED} for target in tree.ALIASES.values())


def test_querying_a_server_imports_no_heavy_modules() -> None:
    code = (
        "import sys\nfrom orch.cli.main import main\nmain(('status', '-address', 'http://127.0.0.1:9'))\n"
        f"print([name for name in {HEAVY!r} if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


def test_job_validate_builds_no_pydantic_validators() -> None:
    """Building the validators takes longer than everything else that `job validate` does."""
    code = (
        "import sys\nfrom orch.cli.main import main\n"
        "code = main(('job', 'validate', '-address', 'http://127.0.0.1:9', 'examples/web.hcl'))\n"
        "print(code, 'pydantic.plugin._loader' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "0 False"


def test_an_unknown_command_suggests_the_closest_match(run: Run) -> None:
    assert run("jbo").err == "orch has no command 'jbo'. Did you mean 'job'?\n"
    assert run("job", "stauts").err == "orch job has no command 'stauts'. Did you mean 'status'?\n"


def test_an_unreachable_server_is_an_error_with_one_line_of_advice(run: Run) -> None:
    ran = run("status")
    assert ran.code == 1
    assert ran.err.count("\n") == 2
    assert "no server responds at http://127.0.0.1:9" in ran.err


def test_help_shows_flags_and_the_name_of_the_program(run: Run) -> None:
    assert "-check-index" in run("job", "run", "-h").out
    assert run("job", "run", "-h", program="nomad").out.startswith("Usage: nomad job run")
    assert "doctor" in run("--help").out
    assert "doctor" not in run("-h", program="nomad").out


def test_wrong_arguments_print_the_usage(run: Run) -> None:
    ran = run("job", "run")
    assert (ran.code, ran.err) == (
        1,
        "Too few arguments. Usage: orch job run [options] <path>\nRun `orch job run -help` for details.\n",
    )


@pytest.mark.parametrize(
    ("make", "says"),
    [
        (lambda path: None, "no such file or directory"),
        (lambda path: path.mkdir(), "it is a directory"),
        (lambda path: path.write_bytes(b'job "x" {\n  \xff\xfe'), "line 2 is not valid text; save the file as UTF-8"),
        (lambda path: path.open("wb").truncate(100 << 20), "not a job file: it is larger than 16 MiB"),
        (lambda path: path.write_text('job "x" {'), "This block is never closed"),
    ],
    ids=["missing", "folder", "no text", "100 MB", "wrong"],
)
def test_a_bad_job_file_is_reported_without_a_traceback(run: Run, tmp_path: Path, make: object, says: str) -> None:
    path = tmp_path / "job.hcl"
    make(path)  # type: ignore[operator]  # a function of the table above
    ran = run("job", "validate", str(path))
    assert ran.code == 1
    assert says in ran.err
    assert "Traceback" not in ran.err


def test_an_invalid_allocation_reference_shows_the_accepted_forms(run: Run) -> None:
    ran = run("alloc", "status", "web")
    assert ran.code == 1
    assert ran.err.startswith('"web" is not an allocation: use an ID prefix or job.group[0].')


@pytest.mark.parametrize(("noun", "group"), [("deployment", "deployment"), ("evaluation", "eval")])
def test_an_invalid_id_prefix_points_to_the_list_command(run: Run, noun: str, group: str) -> None:
    ran = run(group, "status", "web")
    assert (ran.code, ran.err) == (1, f'"web" is not a valid {noun} ID prefix; see `orch {group} list`\n')


def test_completion_knows_commands_and_flags() -> None:
    assert complete("orch dep") == ["deployment"]
    assert complete("orch job st") == ["stacks", "start", "status", "stop"]
    assert complete("orch job status -al") == ["-all-allocs"]
    assert complete("orch node pool info -js") == ["-json"]
    assert complete('orch job "') == []


@pytest.mark.parametrize(("name", "words"), [(name, words) for name, all_ in EXAMPLES.items() for words, _ in all_])
def test_help_examples_are_valid_command_lines(name: str, words: str) -> None:
    command = load(name)
    parsed = parse(command.flags, tuple(shlex.split(words)), forwards=command.forwards)
    least, most = command.takes
    assert least <= len(parsed.arguments) <= most


@pytest.mark.parametrize("name", tree.UNSUPPORTED)
def test_unsupported_commands_are_hidden_and_fail(run: Run, name: str) -> None:
    *group, last = name.split()
    assert f"\n  {last} " not in run(*group, "-help").out
    for more in ((), ("-h",), ("x", "-json")):
        ran = run(*name.split(), *more)
        assert (ran.code, ran.out) == (1, "")
        assert ran.err.startswith(f"orch does not support `{name}`: ")


def test_every_command_has_help(run: Run) -> None:
    for name in tree.COMMANDS:
        ran = run(*name.split(), "-h")
        assert (ran.code, ran.err) == (0, ""), name
        assert ran.out.startswith(f"Usage: orch {name}")
        assert "Enterprise" not in ran.out


def test_missing_commands_have_the_exit_codes_of_nomad(run: Run) -> None:
    assert [run(*words).code for words in ((), ("nope",), ("job",), ("job", "nope"))] == [127, 127, 1, 1]
    assert run("logs", "-h", program="nomad").out.startswith("Usage: nomad alloc logs")
    assert run("monitor", "export", "-h").out.startswith("Usage: orch monitor export")


def test_flags_without_an_effect_print_a_warning(run: Run) -> None:
    assert run("job", "run", "-output", "-policy-override", "examples/web.hcl").err == (
        "Warning: -policy-override has no effect: orch has no Sentinel policies to override.\n"
    )
    assert run("alloc", "logs", "-n", "3", "abcd").err.startswith("Warning: -n has no effect without -tail.\n")


@pytest.mark.parametrize("program", ["orch", "nomad"])
@pytest.mark.parametrize(("verb", "code"), [("validate", 1), ("plan", 255), ("run", 1)])
def test_a_driver_setting_that_is_unsafe_to_ignore_is_an_error(
    run: Run, tmp_path: Path, program: str, verb: str, code: int
) -> None:
    config = 'config {\n image = "a"\n isolation = "hyperv"\n}'
    (tmp_path / "j.hcl").write_text(f'job "j" {{\n task "t" {{\n driver = "docker"\n {config}\n}}\n}}')
    (tmp_path / "j.json").write_text(run("job", "convert", str(tmp_path / "j.hcl")).out)
    for words in ((str(tmp_path / "j.hcl"),), ("-json", str(tmp_path / "j.json"))):
        ran = run("job", verb, *words, program=program)
        assert (ran.code, "isolation" in ran.err) == (code, True)


def test_starting_a_script_does_not_import_asyncio() -> None:
    code = (
        "import sys, orch.cli.commands.script_run, orch.cli.runs.run_streams, orch.sdk.runs\n"
        "print('asyncio' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "False"


def test_the_commands_load_after_the_entry_point_has_tuned_the_collector() -> None:
    code = "import sys, orch.cli.main\nprint([name for name in ('click', 'orch.cli.command') if name in sys.modules])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"


def test_serve_is_a_common_command_that_nomad_lacks(run: Run) -> None:
    text = run("--help").out
    assert text.count("\n  serve ") == 1
    assert text.index("\n  serve ") < text.index("Common commands")
    assert "\n  serve " not in run("-h", program="nomad").out
