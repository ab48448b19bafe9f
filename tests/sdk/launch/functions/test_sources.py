"""A call runs the code that its caller has imported: from a real caller to the task's program, without a cluster."""

import json
import os
import subprocess
import sys
import textwrap

import pytest

from tests.support.projects import git, write

CALLER = '''
import importlib, json, os, pathlib, shutil, subprocess, sys, tempfile
RESULTS = {}
FIRST = {}

def edit(name, old, new):
    path = pathlib.Path(name)
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))

def remote(function):
    """The value of a call with the argument 3, or the error of the submission."""
    from orch import BadRequest
    from orch.sdk.launch.functions.bundle import pickle_calls
    from orch.sdk.launch.uploads.project_files import survey
    from tests.support.projects import write_upload

    root = pathlib.Path.cwd()
    try:
        made = pickle_calls(function, [((3,), {})], working_dir=root, first=FIRST.setdefault(function, {}))
    except BadRequest as error:
        return str(error).replace(f"{root}/", "")
    local = pathlib.Path(tempfile.mkdtemp(dir=root.parent))
    write_upload(survey(root), local, made.entries)
    code = "from orch_task.calls.program import Program; print(Program().function(3))"
    env = {"PYTHONPATH": f"{local}/lib:{local}/code"}
    done = subprocess.run([sys.executable, "-S", "-c", code], cwd=local, env=env, capture_output=True, text=True)
    return done.stdout.strip() or done.stderr
'''
LOSS = """
import dataclasses
from math import floor as rounded
WEIGHT = 1
def loss(x, shift=0):
    return WEIGHT * abs(x) + shift
@dataclasses.dataclass
class Model:
    size: int = 0
    def run(self, x):
        return x + 1
    @property
    def name(self):
        return "first"
def unused():
    pass
"""
EDIT = 'edit("M.py", "WEIGHT = 1", "WEIGHT = 10"); edit("M.py", "abs(x)", "(x * x)")'
PATCH = 'made = {}; exec("def loss(x, shift=0):\\n    return WEIGHT * x * x + shift", made)'
CASES = {
    # name: (the program after `import M` and `work = lambda x: M.loss(x)`, the value of a last call)
    "edited": (f"remote(work); {EDIT}", "3"),
    "edited_before_the_first_call": (EDIT, "3"),
    "reloaded": (f"remote(work); {EDIT}; importlib.reload(M)", "90"),
    "edited_after_a_reload": (f'{EDIT}; importlib.reload(M); edit("M.py", "x * x", "-x")', "90"),
    "imported_again": (f'remote(work); {EDIT}; del sys.modules["M"]; import M', "90"),
    "deleted": ('os.remove("M.py")', "3"),
    "renamed": ('remote(work); os.rename("M.py", "M_new.py")', "3"),
    "made_a_package": (f'{EDIT}; os.mkdir("M"); os.rename("M.py", "M/__init__.py")', "3"),
    "broken": ('edit("M.py", "def loss", "def def")', "3"),
    "method": ('work = lambda x: M.Model().run(x); edit("M.py", "x + 1", "x + 100")', "4"),
    "failed_reload": (f'{EDIT}; edit("M.py", "pass", "?")\ntry: importlib.reload(M)\nexcept SyntaxError: 0', "3"),
    "partial_reload": (
        f'{EDIT}; edit("M.py", "x + 1", "x + 2"); edit("M.py", "@dataclasses.dataclass", "@missing")\n'
        "try: importlib.reload(M)\nexcept NameError: 0",
        "M.py has changed, and was reloaded only in part",
    ),
    "reload_without_a_function": (
        'edit("M.py", "def unused():\\n    pass", "WEIGHT = 2"); importlib.reload(M); work = M.loss', "6",
    ),
    "reload_from_stale_bytecode": (
        'before = os.stat("M.py"); edit("M.py", "abs(x)", "x * x ")\n'
        'os.utime("M.py", ns=(0, before.st_mtime_ns)); importlib.reload(M); assert work(3) == 3', "3",
    ),
    "import_from_stale_bytecode": (
        'before = os.stat("M.py"); edit("M.py", "abs(x)", "x * x "); os.utime("M.py", ns=(0, before.st_mtime_ns))\n'
        'del sys.modules["M"]; import M; assert work(3) == 3', "M.py has changed, but Python has imported its earlier",
    ),
    "patched_as_by_autoreload": (
        f'remote(work); edit("M.py", "abs(x)", "x * x"); remote(work); {PATCH}\n'
        'M.loss.__code__ = made["loss"].__code__', "9",
    ),
    "import_patched_as_by_autoreload": (
        'work = lambda x: M.rounded(x / 2); edit("M.py", "floor", "ceil"); assert remote(work) == "1"\n'
        'exec("from math import ceil as rounded", vars(M))', "2",
    ),
    "old_name_after_a_reload": ('work = M.loss; edit("M.py", "abs(x)", "-x"); importlib.reload(M)', "3"),
    "importer_that_was_not_reloaded": (
        'pathlib.Path("M_user.py").write_text("from M import loss\\ndef work(x): return loss(x)")\n'
        'importlib.invalidate_caches(); from M_user import work; edit("M.py", "abs(x)", "-x"); importlib.reload(M)',
        "3",
    ),
}  # fmt: skip
LATE = {
    # name: (the program after a first call of `work`, which imports M inside, the value of a last call)
    "late": (EDIT, "3"),
    "late_and_deleted": ('os.remove("M.py")', "3"),
    "late_and_then_imported": (f"{EDIT}; import M", "90"),
    "late_in_a_new_function": (f"{EDIT}; FIRST.clear()", "90"),
}
EARLY = {
    # name: (an edit between `import M` and `import orch`, the value of a call)
    "no_edit": ("", "3"),
    "comment": ('edit("M.py", "WEIGHT = 1", "# a comment\\n\\nWEIGHT = 1")', "3"),
    "function": (EDIT, "M.py has changed"),
    "property": ('edit("M.py", "first", "second")', "M.py has changed"),
    "default": ('edit("M.py", "shift=0", "shift=10"); os.remove(M.__cached__)', "M.py has changed"),
    "constant": ('edit("M.py", "WEIGHT = 1", "WEIGHT = 10")', "M.py has changed"),
    "constant_without_bytecode": ('edit("M.py", "WEIGHT = 1", "WEIGHT = 10"); os.remove(M.__cached__)', "3"),
    "removed": ('os.remove("M.py")', "M.py cannot be read"),
}


def run(directory, files, program):
    """The `RESULTS` of a program, and its stderr."""
    project = directory / "project"
    write(project, {**files, "main.py": f"{CALLER}\n{program}\nprint(json.dumps(RESULTS))"})
    env = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    env["PYTHONPATH"] = os.pathsep.join(sys.path)
    done = subprocess.run([sys.executable, "main.py"], cwd=project, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout), done.stderr


def named(text, name):
    """Each case has a module of its own."""
    return text.replace("Model", "model").replace("M", f"m_{name}").replace("model", "Model")


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    start = "import M; work = lambda x: M.loss(x)"
    late = "def work(x):\n    import M\n    return M.loss(x)\nremote(work)"
    steps = [named(f"import M\n{edit}", name) for name, (edit, _) in EARLY.items()]
    steps.append("import orch")
    for table, before in ((EARLY, start), (CASES, start), (LATE, late)):
        for name, (program, _) in table.items():
            steps += [named(before, name), "" if table is EARLY else named(program, name)]
            steps.append(f"RESULTS[{name!r}] = remote(work)")
    steps.append("importlib.reload(m_function); RESULTS['advice'] = remote(m_function.loss)")
    files = {f"m_{name}.py": LOSS for name in (*CASES, *LATE, *EARLY)}
    return run(tmp_path_factory.mktemp("sources"), files, "\n".join(steps))


@pytest.mark.parametrize("name", [*CASES, *LATE, *EARLY])
def test_a_call_gives_the_value_of_the_imported_code_or_names_the_file(results, name):
    _, expected = (CASES | LATE | EARLY)[name]
    value = results[0][name]
    if expected.isdecimal():
        assert value == expected
    else:
        assert value.startswith(named(expected, name)) and value.endswith(f"importlib.reload(m_{name})")


def test_a_reload_ends_the_rejection(results):
    assert results[0]["advice"] == "90"


def test_only_the_edit_of_a_module_that_the_caller_has_not_imported_is_named(results):
    (line,) = (line for line in results[1].splitlines() if "has changed" in line)
    assert "m_late.py has changed, but calls keep the version" in line


def test_a_package_outlasts_a_change_of_branch(tmp_path):
    project = tmp_path / "project"
    files = {
        "app/__init__.py": "from .core import work",
        "app/core.py": "from . import terms\ndef work(x):\n    from .lazy import LAST\n    return terms.TEN * x + LAST",
        "app/terms.py": "TEN = 10",
        "app/lazy.py": "LAST = 1",
    }
    write(project, files)
    git(project, "init", "-q")
    git(project, "add", ".")
    git(project, "commit", "-qm", "Add the package")
    git(project, "checkout", "-qb", "empty")
    git(project, "rm", "-qr", "app")
    git(project, "commit", "-qm", "Delete the package")
    git(project, "checkout", "-q", "-")
    program = """
        import orch, app
        RESULTS["before"] = remote(app.work)
        subprocess.run(["git", "checkout", "-q", "empty"], check=True)
        shutil.rmtree("app", ignore_errors=True)
        RESULTS["after"] = remote(app.work)
    """
    assert run(tmp_path, {}, textwrap.dedent(program)) == ({"before": "31", "after": "31"}, "")
