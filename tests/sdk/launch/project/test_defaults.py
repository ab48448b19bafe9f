"""Which settings a run takes from `[tool.orch]`."""

import subprocess
import sys

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from orch.model.errors import BadRequest
from orch.sdk.launch.project import table
from orch.sdk.launch.project.defaults import with_defaults
from orch.sdk.launch.project.merging import overlaid
from orch.sdk.runs import program_settings
from tests.support.projects import write


def test_flags_override_the_profile_and_the_profile_overrides_the_defaults(project):
    project("""
        memory = "1GiB"
        time-limit = "1d"
        env = { A = "file", B = "file" }
        [tool.orch.profiles.big]
        memory = "8GiB"
        gpus = "A100,H100:4"
        env = { B = "big", C = 3 }
    """)
    assert with_defaults({}, "script") == {"memory": "1GiB", "time_limit": "1d", "env": {"A": "file", "B": "file"}}
    assert with_defaults({"profile": "big", "gpus": 2, "env": {"A": "flag"}, "time_limit": None}, "script") == {
        "memory": "8GiB",
        "time_limit": None,
        "gpus": 2,
        "gpu_model": "A100,H100",
        "env": {"A": "flag", "B": "big", "C": 3},
    }
    assert with_defaults({"profile": "none", "cpus": 1}, "script") == {"cpus": 1}
    with pytest.raises(BadRequest, match=r'no profile "bigg"\. Did you mean "big"\? Its profiles: big'):
        with_defaults({"profile": "bigg"}, "script")


@pytest.mark.parametrize(
    ("lower", "upper", "added"),
    [
        ({"project": ".", "extras": ["a"]}, {"pip": ["b"]}, {}),
        ({"pip": ["a"], "requirements": "r.txt"}, {"project": "."}, {}),
        ({"requirements": "r.txt"}, {"pip": ["b"]}, {"requirements": "r.txt"}),
        ({"cpus": 2}, {"cores": 1}, {}),
        ({"gpus": 2, "gpu_model": "H100"}, {"gpus": 0}, {}),
        ({"array": "0-1"}, {"each": "a.txt"}, {}),
        ({"secrets": ["A", "B"]}, {"env": {"A": "flag"}}, {"secrets": ["B"]}),
        ({"secrets": ["A"]}, {"secrets": {"B": "b"}}, {"secrets": {"A": None, "B": "b"}}),
        ({"exclude": ["a"]}, {"exclude": ("b",)}, {"exclude": ["a", "b"]}),
        ({"exclude": ["a"]}, {"include": ["a"]}, {"exclude": []}),
    ],
)
def test_what_a_flag_leaves_of_the_file(lower, upper, added):
    assert overlaid(lower, upper) == upper | added


@pytest.mark.parametrize(
    ("use", "own", "names"),
    [
        ("script", {}, "retries time_limit nodes outputs"),
        ("script", {"array": "0-1"}, "retries time_limit outputs max_parallel timeout"),
        ("Slurm script", {}, "retries time_limit outputs"),
        ("shell", {}, "time_limit nodes outputs"),
        ("endpoint", {}, "retries replicas"),
        ("call", {}, "retries time_limit nodes outputs timeout working_dir"),
        ("call", {"keep_warm": 1}, "retries time_limit timeout working_dir"),
        ("map", {}, "retries time_limit timeout working_dir"),
        ("executor", {}, "retries time_limit timeout working_dir"),
    ],
)
def test_a_run_skips_what_its_kind_does_not_take(project, use, own, names):
    project("""
        retries = 1
        time_limit = "1h"
        nodes = 2
        outputs = ["out"]
        max_parallel = 2
        timeout = "1m"
        replicas = [0, 8]
        working_dir = "."
    """)
    assert with_defaults(own, use).keys() - own.keys() == set(names.split())


def test_directives_and_inline_metadata_override_the_file(project):
    root = project('memory = "1GiB"\nretries = 2\npip = ["numpy"]')
    write(root, {"job.sh": "#!/bin/sh\n#SBATCH --mem=2G\ntrue\n"})
    write(root, {"own.py": '# /// script\n# dependencies = ["rich"]\n# ///\n'})
    merged, slurm = program_settings({}, ["job.sh"])
    assert slurm and (merged["memory"], merged["retries"], merged["pip"]) == (2048, 2, ["numpy"])
    assert program_settings({}, ["own.py"]).settings == {"memory": "1GiB", "retries": 2}


def test_local_paths_start_at_the_file(project, monkeypatch):
    root = project('requirements = "r.txt"\noutputs = ["out"]\nexclude = ["*.log", "sub/big"]')
    write(root, {"r.txt": "numpy", "sub/pyproject.toml": '[project]\ndependencies = ["orch"]'})
    monkeypatch.chdir(root / "sub")
    expected = {"requirements": "../r.txt", "outputs": ["out"], "exclude": ["*.log", "./big"]}
    assert with_defaults({}, "script") == expected
    of_call = with_defaults({}, "call")
    assert (of_call["working_dir"], of_call["requirements"]) == (root, "r.txt")


@pytest.mark.skipif(sys.platform == "win32", reason="needs modes")
def test_the_search_skips_another_checkout_and_a_public_directory(project, monkeypatch):
    root = project("retries = 1")
    (root / "clone/.git").mkdir(parents=True)
    (root / "plain").mkdir()
    assert with_defaults({"working_dir": "clone"}, "script") == {"working_dir": "clone"}
    assert "retries" in with_defaults({"working_dir": "plain"}, "script")
    root.chmod(0o777)
    with pytest.raises(BadRequest, match=r'no profile "big", because no pyproject\.toml'):
        with_defaults({"working_dir": "plain", "profile": "big"}, "script")


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("memroy = 1", 'unknown key "memroy". Did you mean "memory"?'),
        ('secret = ["A"]', 'Did you mean "secrets"?'),
        ('constraint = ["host=a"]', 'Did you mean "constraints"?'),
        (
            "[tool.orch.profiles.unused]\ngpu = 1",
            '[tool.orch.profiles.unused]: unknown key "gpu". Did you mean "gpus"?',
        ),
        ("[tool.orch.large]\ngpus = 1", "A profile is a table [tool.orch.profiles.large]"),
        ("[tool.orch.profile.large]\ngpus = 1", "A profile is a table"),
        ("[tool.orch.profiles.none]", "needs another name"),
        ("profiles = 1", "expected a table"),
        ('pip = "numpy"', "pip must be a list"),
        ("pip = [1]", "an item of pip has the wrong type"),
        ("retries = true", "retries must be a whole number"),
        ('gpus = "many"', 'such as "A100:2"'),
        ('secrets = { A = "private" }', "list of names without values"),
        ('time_limit = "1h"\ntime-limit = "2h"', "set twice"),
        ('include = ["\\u0000"]', "NUL"),
        ("gpus = two", "line 2"),
    ],
)
def test_a_mistake_names_the_file_and_the_key(project, text, error):
    root = project(text)
    with pytest.raises(BadRequest) as caught:
        with_defaults({}, "script")
    assert error in str(caught.value) and str(root / "pyproject.toml") in str(caught.value)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_file_may_come_from_windows(project, encoding):
    (project("") / "pyproject.toml").write_bytes('[ tool . "orch" ]\r\nretries = 2\r\n'.encode(encoding))
    assert with_defaults({}, "script") == {"retries": 2}


VALUES = [
    "1",
    "0.5",
    "true",
    '""',
    '"a"',
    '"-r "',
    '".."',
    "[]",
    "[1]",
    '["", "."]',
    "[[]]",
    "{}",
    "{a=[]}",
    "2027-01-01",
]


@settings(max_examples=150, derandomize=True, deadline=None, suppress_health_check=list(HealthCheck))
@given(st.dictionaries(st.sampled_from(sorted(table.SETTINGS)), st.sampled_from(VALUES), max_size=2))
def test_any_value_is_taken_or_gets_a_message(project, written):
    project("\n".join(f"{name} = {value}" for name, value in written.items()))
    for use in ("script", "call", "endpoint"):
        try:
            assert with_defaults({}, use).keys() <= {*written, "working_dir"}
        except BadRequest as error:
            assert "pyproject.toml" in str(error)


def test_a_project_without_the_table_loads_no_parser(project):
    (project("") / "pyproject.toml").write_text('[project]\ndependencies = ["torch"]')
    code = (
        "import sys; from orch.sdk.launch.project.defaults import with_defaults; "
        "print(with_defaults({}, 'script'), 'tomllib' in sys.modules)"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == "{} False"
