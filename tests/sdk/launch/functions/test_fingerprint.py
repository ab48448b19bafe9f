"""Each edit that a new run would see gives a kept call another fingerprint, and nothing else does."""

import importlib
import os
import sys
from types import MappingProxyType, SimpleNamespace

import pytest

import orch
from orch.sdk import kept_workers
from orch.sdk.client import api
from tests.support.projects import write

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
    monkeypatch.setattr(kept_workers, "submit", lambda client, arguments, identify, start: identify())
    importlib.invalidate_caches()
    made = Project(tmp_path)

    def describe(_):
        return {"Versions": [{"Number": made.version, "Time": 0}]}

    monkeypatch.setattr(api, "get_data_name", lambda *_, **__: SimpleNamespace(send=describe))
    yield made
    del sys.modules["helper"]


WHOLE = {"working_dir": "."}
EDITS = {
    "nothing": ({}, lambda p: None, False),
    "an argument": ({}, lambda p: setattr(p, "argument", [2.5, "text"]), False),
    "the function": ({}, lambda p: exec("def work(value):\n    return FACTOR * helper.get()", p.names), True),
    "the set-up": ({}, lambda p: exec("def load():\n    return 2", p.names), True),
    "a global of the function": ({}, lambda p: p.names.update(FACTOR=3), True),
    "an unused global": ({}, lambda p: p.names.update(OTHER=3), False),
    "a global of a module": ({}, lambda p: setattr(sys.modules["helper"], "RATE", 2), True),
    "a module's file": ({}, lambda p: p.write("helper.py", HELPER.replace("n RATE", "n-RATE")), True),
    "a setting": ({}, lambda p: p.settings.update(memory="2GiB"), True),
    "a variable": ({"env": {"A": "1"}}, lambda p: p.settings["env"].update(A="2"), True),
    "a secret's value": ({}, lambda p: os.environ.update(KEPT_SECRET="second"), True),
    "the token": ({}, lambda p: setattr(p.settings["cluster"].client, "token", "other"), True),
    "the namespace": ({}, lambda p: setattr(p.settings["cluster"].client, "namespace", "other"), True),
    "the region": ({}, lambda p: setattr(p.settings["cluster"].client, "region", "other"), True),
    "the cluster": ({}, lambda p: p.settings.update(cluster=orch.Cluster(orch.Client("http://127.0.0.1:2"))), True),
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
    "a version beside a pinned input": ({"inputs": ["model@1:w"]}, lambda p: setattr(p, "version", 2), False),
}


@pytest.mark.parametrize("edit", EDITS)
def test_which_edits_need_a_new_worker(project, edit):
    settings, change, needs_worker = EDITS[edit]
    project.settings |= settings
    before = project.fingerprint()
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
