"""Each edit that a new run would see gives a kept call another fingerprint, and nothing else does."""

import copy
import importlib
import itertools
import os
import subprocess
import sys
from pathlib import Path
from types import MappingProxyType, SimpleNamespace

import pytest

import orch
from orch.sdk.client import api
from orch.sdk.kept_worker import kept_workers
from orch.sdk.launch.functions import fingerprint
from orch.sdk.launch.uploads import kept_surveys
from tests.support.cases import cases
from tests.support.projects import backdate, write

MAIN = """
import helper
FACTOR = 2
def work(value):
    return FACTOR * helper.get() * value
def load():
    return 1
"""
HELPER = "RATE = 1\ndef get():\n    return RATE\n"


class Project:
    def __init__(self, root):
        self.root = root
        self.names = {"__name__": "notebook"}
        exec(MAIN, self.names)
        self.argument = 1
        self.version = 1
        """The newest version of each name of data; 0 for a name without versions, and None for an unknown name."""
        self.time = 0
        self.older = []
        self.asked = []
        client = orch.Client("http://127.0.0.1:1")
        self.settings = {"keep_warm": 60, "cluster": orch.Cluster(client), "secrets": ["KEPT_SECRET"]}

    def fingerprint(self):
        return orch.function(self.names["work"], setup=self.names["load"], **self.settings).submit(self.argument)

    def write(self, name, text):
        write(self.root, {name: text})


@pytest.fixture
def project(tmp_path, monkeypatch):
    write(tmp_path, {"helper.py": HELPER, "data/a": "a", ".gitignore": "ignored\n", "needs.txt": "six\n"})
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("KEPT_SECRET", "first")
    monkeypatch.setattr(kept_workers.KeptWorker, "submit", lambda *given: given[-3])
    importlib.invalidate_caches()
    made = Project(tmp_path)

    def describe(_):
        if made.version is None:
            raise orch.NotFound("no such name")
        return {"Versions": [{"Number": made.version, "Time": made.time}, *made.older] if made.version else None}

    def request(name, namespace):
        made.asked.append((name, namespace))
        return SimpleNamespace(send=describe)

    monkeypatch.setattr(api, "get_data_name", request)
    yield made
    del sys.modules["helper"]


WHOLE = {"working_dir": "."}
MODEL = {"inputs": ["model:w"]}
EDITS = {
    "nothing": ({}, lambda p: None, False),
    "an argument": ({}, lambda p: setattr(p, "argument", [2.5, "text"]), False),
    "the function": ({}, lambda p: exec("def work(value):\n    return FACTOR * helper.get()", p.names), True),
    "the set-up": ({}, lambda p: exec("def load():\n    return 2", p.names), True),
    "a global of the function": ({}, lambda p: p.names.update(FACTOR=3), True),
    "an unused global": ({}, lambda p: p.names.update(OTHER=3), False),
    "a global of a module": ({}, lambda p: setattr(sys.modules["helper"], "RATE", 2), True),
    "a module's file": ({}, lambda p: p.write("helper.py", HELPER.replace("n RATE", "n-RATE")), False),
    "an uploaded module's file": (WHOLE, lambda p: p.write("helper.py", HELPER.replace("n RATE", "n-RATE")), False),
    "a deleted module": (WHOLE, lambda p: (p.root / "helper.py").unlink(), False),
    "a reload": ({}, lambda p: importlib.reload(sys.modules["helper"]), True),
    "a setting": ({}, lambda p: p.settings.update(memory="2GiB"), True),
    "a variable": ({"env": {"A": "1"}}, lambda p: p.settings["env"].update(A="2"), True),
    "a secret's value": ({}, lambda p: os.environ.update(KEPT_SECRET="second"), True),
    "the token": ({}, lambda p: setattr(p.settings["cluster"].client, "token", "other"), True),
    "the namespace": ({}, lambda p: setattr(p.settings["cluster"].client, "namespace", "other"), True),
    "the region": ({}, lambda p: setattr(p.settings["cluster"].client, "region", "other"), True),
    "the cluster": ({}, lambda p: p.settings.update(cluster=orch.Cluster(orch.Client("http://127.0.0.1:2"))), True),
    "another object for the cluster": (
        {},
        lambda p: p.settings.update(cluster=orch.Cluster(orch.Client("http://127.0.0.1:1"))),
        False,
    ),
    "the type of a mapping": (
        {"env": {"A": "1"}},
        lambda p: p.settings.update(env=MappingProxyType({"A": "1"})),
        False,
    ),
    "a file that is not uploaded": ({}, lambda p: p.write("data/a", "b"), False),
    "an uploaded file": (WHOLE, lambda p: p.write("data/a", "b"), True),
    "a file saved as it was": (WHOLE, lambda p: p.write("data/a", "a"), False),
    "a file's mode": (WHOLE, lambda p: (p.root / "data/a").chmod(0o400), True),
    "a new file": (WHOLE, lambda p: p.write("data/b", ""), True),
    "a deleted file": (WHOLE, lambda p: (p.root / "data/a").unlink(), True),
    "a new directory": (WHOLE, lambda p: (p.root / "new").mkdir(), True),
    "an ignored file": (WHOLE, lambda p: p.write("ignored", ""), False),
    "an excluded file": ({**WHOLE, "exclude": ["data"]}, lambda p: p.write("data/a", "b"), False),
    "an included file": ({"include": ["data"]}, lambda p: p.write("data/a", "b"), True),
    "a requirements file": ({"requirements": "needs.txt"}, lambda p: p.write("needs.txt", "idna\n"), True),
    "an input's newest version": ({"inputs": ["model:w"]}, lambda p: setattr(p, "version", 2), True),
    "a version of a name that was made again": (MODEL, lambda p: setattr(p, "time", 5), True),
    "an older version": (MODEL, lambda p: p.older.append({"Number": 0, "Time": 0}), False),
    "a name that has lost its versions": (MODEL, lambda p: setattr(p, "version", 0), True),
    "a deleted name": (MODEL, lambda p: setattr(p, "version", None), True),
    "a file that an input hides": ({**WHOLE, "inputs": ["model:data"]}, lambda p: p.write("data/a", "b"), False),
    "a file beside the included files": ({"include": ["data"]}, lambda p: p.write("other", ""), False),
    "a requirements file in pip": ({"pip": ["-r needs.txt"]}, lambda p: p.write("needs.txt", "idna\n"), True),
    "a directory of wheels": (
        {"pip": ["six"], "env": {"UV_FIND_LINKS": "data"}},
        lambda p: p.write("data/a", "b"),
        True,
    ),
    "a path in a setting": ({"include": [Path("data")]}, lambda p: p.settings.update(include=[Path("data")]), False),
    "a version beside a pinned input": ({"inputs": ["model@1:w"]}, lambda p: setattr(p, "version", 2), False),
}


@pytest.mark.parametrize("edit", EDITS)
def test_which_edits_need_a_new_worker(project, edit, monkeypatch):
    monkeypatch.setattr(kept_surveys, "is_settled", lambda *_: True)
    settings, change, needs_worker = EDITS[edit]
    project.settings |= copy.deepcopy(settings)
    backdate(project.root)
    before = project.fingerprint()
    assert project.fingerprint() == before
    change(project)
    assert (project.fingerprint() != before) == needs_worker


def test_a_file_whose_digest_is_remembered_is_read_again_after_an_edit(project, monkeypatch):
    monkeypatch.setattr("orch.sdk.launch.functions.fingerprint.is_settled", lambda *_: True)
    project.settings |= WHOLE
    before = project.fingerprint()
    project.write("data/a", "longer")
    assert project.fingerprint() != before


def test_what_else_refers_to_a_functions_constants_does_not_matter(project):
    exec(compile("def work(value):\n    return (1.5, 'a constant')[:value]", "a new cell", "exec"), project.names)
    before = project.fingerprint()
    constants = project.names["work"](2)
    assert constants == (1.5, "a constant")
    assert project.fingerprint() == before


def test_a_link_that_gets_another_target_needs_a_new_worker(project):
    project.settings |= WHOLE
    link = project.root / "current"
    link.symlink_to("data/a")
    before = project.fingerprint()
    link.unlink()
    link.symlink_to("needs.txt")
    assert project.fingerprint() != before


def test_a_commit_that_changes_no_file_keeps_the_worker(project):
    git = ["git", "-c", "user.name=orch", "-c", "user.email=orch@localhost", "-c", "commit.gpgsign=false"]
    subprocess.run([*git, "init", "-q"], check=True)
    project.settings |= WHOLE
    before = project.fingerprint()
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "Change no file"], check=True)
    assert project.fingerprint() == before


def test_a_conda_environment_counts_although_its_file_is_not_uploaded(project):
    project.settings["requirements"] = "environment.yml"
    fingerprints = set()
    for entry in ("six", "numpy"):
        project.write("environment.yml", f"dependencies: [{entry}]")
        fingerprints.add(project.fingerprint())
    assert len(fingerprints) == 2


def test_a_local_package_outside_the_working_directory_counts(project):
    sources = "[tool.uv.sources]\nlib = {path = '../data'}"
    project.write("app/pyproject.toml", f"[project]\nname = 'app'\ndependencies = ['lib']\n{sources}")
    project.settings |= {"working_dir": "app", "project": "."}
    before = project.fingerprint()
    project.write("data/a", "b")
    assert project.fingerprint() != before


def test_a_handle_counts_by_its_id(project, monkeypatch):
    texts = map(str, itertools.count())
    monkeypatch.setattr(orch.JobHandle, "__repr__", lambda _: next(texts))
    fingerprints = []
    for job_id in ("first", "first", "second"):
        project.settings["after"] = orch.JobHandle(project.settings["cluster"].client, job_id, "default")
        fingerprints.append(project.fingerprint())
    assert fingerprints[0] == fingerprints[1] != fingerprints[2]


@cases(
    "of_run, of_client, asked",
    run=("vision", "speech", "vision"),
    client=(None, "speech", "speech"),
    neither=(None, "", "default"),
)
def test_only_named_data_is_looked_up_and_in_the_namespace_of_the(project, of_run, of_client, asked):
    project.settings |= {"inputs": ["model:w", "job:earlier:out:x"], **({"namespace": of_run} if of_run else {})}
    project.settings["cluster"].client.namespace = of_client
    project.fingerprint()
    assert project.asked == [("model", asked)]


@pytest.mark.parametrize("is_settled", [False, True])
def test_a_digest_is_remembered_only_if_a_further_write_would_change_the_stamp(project, monkeypatch, is_settled):
    monkeypatch.setattr(fingerprint, "is_settled", lambda *_: is_settled)
    monkeypatch.setattr(fingerprint, "stamp_of", lambda _: (0, 0, 0, 0))
    project.write("assets/__init__.py", "")
    project.write("assets/words", "a")
    exec("def load():\n    import assets", project.names)
    before = project.fingerprint()
    project.write("assets/words", "written within the same tick")
    assert (project.fingerprint() == before) == is_settled


def after_the_survey(monkeypatch, change):
    survey = fingerprint.survey
    monkeypatch.setattr(fingerprint, "survey", lambda *paths, **rules: (survey(*paths, **rules), change())[0])


def test_a_file_that_vanishes_after_the_survey_is_left_out(project, monkeypatch):
    project.settings |= WHOLE
    before = project.fingerprint()
    project.write("data/.a.swp", "")
    after_the_survey(monkeypatch, (project.root / "data/.a.swp").unlink)
    assert project.fingerprint() == before


def test_a_file_that_cannot_be_read_is_named(project, monkeypatch):
    project.settings |= WHOLE
    path = project.root / "data/a"
    after_the_survey(monkeypatch, lambda: (path.unlink(), path.mkdir()))
    with pytest.raises(orch.BadRequest, match=r"cannot upload .*a: .*; omit the file with exclude="):
        project.fingerprint()
