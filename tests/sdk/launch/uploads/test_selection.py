"""What stays on the user's machine: credential files, what git ignores, and what is excluded."""

import os
import subprocess
from pathlib import Path

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.uploads.project_files import files_of, further_files, survey
from tests.support.cases import cases
from tests.support.projects import write

PRIVATE = [
    ".env", ".env.local", ".envrc", "prod.env", ".npmrc", ".streamlit/secrets.toml", "keys/id_rsa", "id_ed25519_work",
    "tls/server.key", "OWN.PEM", ".aws/credentials", ".docker/config.json", ".kube/config", "gcp-credentials.json",
    "client_secret_1.json", "service-account.json", ".cache/huggingface/token", "_netrc", "kaggle.json", "rclone.conf",
    "token.json", "terraform.tfstate", "terraform.tfstate.backup", "prod.tfvars",
    "kubeconfig", ".ray/auth_token", "ray-token", "ray-token.new", ".config/orch/contexts/dev-4646.token",
    ".config/orch/contexts/admin/context.json", ".ssh/deploy", ".config/gh/hosts.yml", ".env~", "#.env#",
    "prod.env.bak", "server.key.old", "secrets.yaml.orig", ".flaskenv", ".local/state/orch/dev/global-4646/state",
]  # fmt: skip
PUBLIC = [
    ".env.example", "sample.env", "keys/id_rsa.pub", "ca.pem", "secrets.py", "credentials.py", "config.json", "token",
    "environment.yml", ".environment", "tokenizer.json", "context.json", ".ssh/deploy.pub", "train.py.bak", "notes~",
    "ca.pem.bak", "hosts.yml",
]  # fmt: skip


def create(root, *names):
    write(root, dict.fromkeys(names, "x"))


def git(root, *words):
    subprocess.run(["git", *words], cwd=root, check=True, capture_output=True)


@pytest.fixture(params=["checkout", "plain directory"])
def root(request, tmp_path):
    if request.param == "checkout":
        git(tmp_path, "init")
    return tmp_path


def test_untracked_credential_files_stay_behind(root):
    create(root, *PRIVATE, *PUBLIC)
    tree = survey(root)
    assert (sorted(tree.files), sorted(tree.skipped)) == (sorted(PUBLIC), sorted(PRIVATE))
    (note,) = tree.notes()
    assert note.startswith("Not uploaded (untracked credential files): #.env#, .aws/credentials, ")
    assert "-env-file FILE" in note and "-include FILE" in note


def test_a_tracked_credential_file_travels_also_from_an_inner_repository(tmp_path):
    create(tmp_path, "test.key", ".env", "inner/test.key", "inner/.env")
    for top in (tmp_path / "inner", tmp_path):
        git(top, "init")
        git(top, "add", "test.key")
    assert sorted(survey(tmp_path).files) == ["inner/test.key", "test.key"]


@cases(
    "include, files",
    the_file=(["conf/a.key"], ["conf/a.key"]),
    a_glob=(["**/*.key"], ["conf/a.key"]),
    its_directory=(["conf"], []),
    everything=(["."], []),
)
def test_only_the_file_itself_includes_a_credential_file(root, include, files):
    create(root, ".env", "conf/a.key")
    (root / "alias").symlink_to(".env")
    tree = survey(root, include=include)
    assert (list(tree.files), tree.links) == (files, {})


@cases("name, rules", any_name=("prod.vars", ""), a_usual_name=(".env", ""), ignored=("prod.vars", "*.vars"))
def test_an_env_file_stays_behind_under_all_its_names(root, name, rules):
    write(root, {name: "KEY=private", ".gitignore": rules, "a.key": "x"})
    (root / "hard").hardlink_to(root / name)
    (root / "soft").symlink_to(name)
    tree = survey(root, env_files=[root / "soft"])
    assert (list(tree.files), tree.links) == ([".gitignore"], {})
    assert further_files({"code/pkg/copy": root / name}, into=tree) == {}
    notes = "\n".join(tree.notes())
    assert f"Not uploaded (env files, whose variables the run gets): {name}" in notes.replace("hard, ", "")
    assert "a.key" in notes and "-env-file" not in notes
    assert name in survey(root, include=[name], env_files=[root / name]).files


def test_a_file_that_the_run_needs_travels_whatever_its_name(root):
    create(root, "needs.env", "lib/.env")
    assert list(survey(root, (root / "needs.env", root / "lib")).files) == ["needs.env"]


def test_a_package_of_a_function_follows_the_same_rules(root):
    create(root, "pkg/a.py", "pkg/.env", "pkg/named.key", "pkg/deep/big.pt")
    (root / "pkg/alias").symlink_to(".env")
    files = {f"code/{path.relative_to(root)}": path for path in files_of(root / "pkg")}
    tree = survey(root, whole=False, include=["pkg/named.key"], exclude=["*.pt"])
    kept = [key for key in further_files(files, into=tree) if not tree.excludes(key.removeprefix("code/"))]
    assert sorted(kept) == ["code/pkg/a.py", "code/pkg/named.key"]
    assert [note.partition(";")[0] for note in tree.notes()] == [
        "Not uploaded (untracked credential files): pkg/.env, pkg/alias"
    ]


@cases(
    "rules, files",
    a_directory_that_is_taken_back=("/data/*\n!/data\n.gitignore", [":odd/b", "run1/a", "src/model.py"]),
    only_one_suffix=("*\n!*/\n!*.py", ["src/model.py"]),
    odd_patterns=("data\\\n!\nrun[[:digit:]]/\n:odd/\n.gitignore", ["data/raw/private.csv", "src/model.py"]),
    everything=("*", []),
)
def test_git_reads_the_rules(root, rules, files):
    create(root, "data/raw/private.csv", "src/model.py", "run1/a", ":odd/b")
    write(root, {".gitignore": rules})
    assert sorted(survey(root).files) == files


def test_rules_below_the_top_apply(root):
    write(root, {"a/x.log": "", "b/.gitignore": "*.log", "b/x.log": "", "c/.gitignore": "y", "c/y": ""})
    assert sorted(survey(root).skipped) == ["b/x.log", "c/y"]


def test_a_package_follows_the_rules_above_it(root, monkeypatch):
    monkeypatch.chdir(root)
    write(root, {".gitignore": "*\n!*/\n!*.py", "src/pkg/a.py": "", "src/pkg/a.bin": "", "only/a.bin": ""})
    assert files_of(root / "src/pkg") == [root / "src/pkg/a.py"]
    assert files_of(root / "only") == []


@pytest.mark.parametrize("directory", ["scratch", "scratch/deep/er"])
def test_in_an_ignored_directory_only_its_own_rules_apply(root, monkeypatch, directory):
    monkeypatch.chdir(root)
    write(root, {".gitignore": "scratch/"})
    write(root / directory, {".gitignore": "*.log\n.gitignore", "a.py": "", "a.log": ""})
    assert files_of(root / directory) == [root / directory / "a.py"]


@pytest.mark.parametrize(("path", "message"), [("config", "bad config"), ("index", "index"), ("HEAD", "not a git")])
def test_a_failure_of_git_is_an_error_with_its_message(tmp_path, path, message):
    git(tmp_path, "init")
    write(tmp_path, {"train/private.csv": "", f".git/{path}": "[broken"})
    with pytest.raises(BadRequest, match=f"has failed:\n.*{message}"):
        survey(tmp_path / "train")


@pytest.mark.parametrize("marker", [".gitignore", "deep/.gitignore", ".git/HEAD"])
def test_without_git_only_a_directory_without_rules_is_uploaded(tmp_path, monkeypatch, marker):
    monkeypatch.setenv("PATH", os.devnull)
    create(tmp_path, "a.py", ".env")
    assert list(survey(tmp_path).files) == ["a.py"]
    create(tmp_path, marker)
    with pytest.raises(BadRequest, match="install git"):
        survey(tmp_path)


@cases(
    "exclude, include, files",
    a_name=(["keys.yaml"], [], "conf/raw/a raw/a"),
    a_glob=(["*.yaml"], [], "conf/raw/a raw/a"),
    a_directory=([Path("raw")], [], "conf/keys.yaml"),
    only_at_the_top=(["./raw"], [], "conf/keys.yaml conf/raw/a"),
    with_a_final_slash=(["raw/"], [], "conf/keys.yaml conf/raw/a"),
    in_an_included_directory=(["raw"], ["conf"], "conf/keys.yaml"),
    a_longer_included_path=(["raw"], ["conf/raw"], "conf/keys.yaml conf/raw/a"),
    an_included_glob=(["raw"], ["**/a"], "conf/keys.yaml"),
)
def test_an_excluded_pattern_without_a_slash_matches_at_any_depth(tmp_path, exclude, include, files):
    create(tmp_path, "conf/keys.yaml", "conf/raw/a", "raw/a")
    tree = survey(tmp_path, include=include, exclude=exclude)
    assert (sorted(tree.files), tree.notes()) == (files.split(), [])
