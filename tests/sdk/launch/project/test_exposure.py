"""What a project's file cannot do without the user's word."""

import pytest

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import FunctionSettings, ProgramSettings
from orch.model.spec.python.serve_settings import ServeSettings
from orch.model.spec.schema import SCHEMA
from orch.sdk.launch.project import exposure, table, trust
from orch.sdk.launch.project.defaults import with_defaults
from tests.support.projects import write

NEEDS_TRUST = [
    ("secrets", '["TOKEN"]', "pass your secret TOKEN"),
    ("env_file", '"tracked"', "pass your secret TOKEN"),
    ("env", '{ PIP_CONSTRAINT = ".env" }', "installers the setting PIP_CONSTRAINT=.env"),
    ("include", '["../outside"]', "outside the project"),
    ("include", '["link"]', "outside the project"),
    ("include", '["li*"]', "outside the project"),
    ("include", '["up/outside"]', "outside the project"),
    ("include", '[".env"]', "may hold credentials"),
    ("include", '[".e*"]', "may hold credentials"),
    ("include", '["alias"]', "may hold credentials"),
    ("root", '".."', "outside the project"),
    ("working_dir", '"up"', "outside the project"),
    ("each", '"../outside"', "outside the project"),
    ("each", '".git/config"', "may hold credentials"),
    ("pip", '["./.env"]', "may hold credentials"),
    ("pip", '["-r link"]', "outside the project"),
    ("requirements", '"nested.txt"', "may hold credentials"),
    ("requirements", '"environment.yml"', "local channels"),
    ("project", '"."', "run uv on this machine"),
    ("outputs", '[".git/hooks"]', "download into .git/hooks"),
    ("volumes", '["data:/data"]', "mount the volume"),
    ("inputs", '["corpus:data"]', "read the named data"),
    ("publish", '["model:out"]', "publish the named data"),
    ("ports", "[8888]", "forward to this machine"),
    ("network", '"host"', "set network to host"),
    ("regions", '["far"]', "set regions to far"),
    ("globals", '"caller"', "set globals to caller"),
    ("allowed_origins", '["*"]', "set allowed_origins to *"),
]
USES = {"working_dir": "call", "globals": "call", "allowed_origins": "endpoint"}
KEYWORDS = {
    *FunctionSettings.__annotations__,
    *ProgramSettings.__annotations__,
    *ServeSettings.__annotations__,
    *SCHEMA["Task"].by_hcl,
}


@pytest.fixture
def clone(project, monkeypatch):
    root = project("")
    files = {".env": "A=1", "../outside": "", ".git/config": "", "nested.txt": "-c .env", "tracked": "B=${TOKEN}"}
    write(root, {**files, "data/.env": "", "plain.txt": "numpy"})
    for name, target in {"link": "../outside", "alias": ".env", "up": ".."}.items():
        (root / name).symlink_to(target)
    monkeypatch.setenv("TOKEN", "canary")
    return root


@pytest.mark.parametrize("name", sorted(KEYWORDS))
def test_every_setting_is_classified(project, name):
    """A field of a task without a declaration is no key of the file."""
    rule = table.SETTINGS[name].in_project if name in table.SETTINGS else "never"
    assert rule is not None, f"say in Setting.in_project what a stranger's file may do with {name}"
    assert (name in {row[0] for row in NEEDS_TRUST}) == (rule not in ("free", "never"))
    if rule == "never":
        with pytest.raises(BadRequest, match=f'cannot set {name};|unknown key "{name}"'):
            table.read(project(f"{name} = 1") / "pyproject.toml")


@pytest.mark.parametrize(("name", "value", "action"), NEEDS_TRUST)
def test_a_setting_needs_trust(project, clone, name, value, action):
    project(f"{name} = {value}")
    path, use = clone / "pyproject.toml", USES.get(name, "script")
    with pytest.raises(BadRequest, match="orch trust") as caught:
        with_defaults({}, use)
    assert action in str(caught.value) and "canary" not in str(caught.value)
    trust.allow(path, exposure.actions_of(table.read(path).defaults, clone))
    assert name in with_defaults({}, use)


def test_the_projects_own_files_need_no_trust_but_the_users_index_does(project, clone, monkeypatch):
    project('include = ["data"]\nroot = "."\nrequirements = "plain.txt"\npip = ["rich"]\noutputs = ["out"]')
    assert len(with_defaults({}, "script")) == 5
    monkeypatch.setenv("PIP_INDEX_URL", "https://user:canary@example.com/simple")
    with pytest.raises(BadRequest, match="pass your package index, PIP_INDEX_URL"):
        with_defaults({}, "script")


def test_trust_covers_what_was_shown_and_a_flag_needs_none(project, clone):
    project('secrets = ["A"]')
    assert with_defaults({"secrets": ["A"]}, "script") == {"secrets": ["A"]}
    trust.allow(clone / "pyproject.toml", ["pass your secret A"])
    project('secrets = ["A", "B"]\nretries = 1')
    with pytest.raises(BadRequest, match="asks to:\n  pass your secret B\nIf"):
        with_defaults({}, "script")


def test_a_run_trusts_its_own_upload(project, clone, monkeypatch):
    project('secrets = ["A"]')
    monkeypatch.setenv("NOMAD_TASK_DIR", str(clone.parent))
    with pytest.raises(BadRequest, match="orch trust"):
        with_defaults({}, "script")
    monkeypatch.chdir(clone.rename(clone.with_name("code")))
    assert with_defaults({}, "script") == {"secrets": ["A"]}
