"""A run's `.git` gives the responses of the submitter's repository, or an error."""

import os
import shutil
import subprocess

import pytest

from orch.sdk.launch.uploads import git_history
from orch.sdk.launch.uploads.git_directory import git_directory, public_url
from orch.sdk.launch.uploads.git_history import history_of
from orch.sdk.launch.uploads.git_state import state_of
from orch.sdk.launch.uploads.project_files import survey
from orch.task.repository import attach
from tests.support.projects import git, write, write_upload

QUERIES = (
    "rev-parse HEAD",
    "rev-parse --short HEAD",
    "rev-parse --abbrev-ref HEAD",
    "describe --always --dirty",
    "describe --always --tags --dirty",
    "describe --always --dirty --tags --long --match *[0-9]*",
    "tag --points-at HEAD",
    "status --porcelain",
    "diff --name-only HEAD",
    "ls-files",
    "log --format=%H%T%P%an%cI%s",
    "rev-list --count HEAD",
    "show -s --format=%ci HEAD",
    "ls-tree -r HEAD",
    "diff",
    "diff --cached",
)


def commit(root, message, files):
    write(root, files)
    git(root, "add", "-A")
    git(root, "commit", "-qm", message)


def as_in_a_run(root, target, exclude=(), **settings):
    tree = survey(root, exclude=exclude, **settings)
    files = git_directory(root, state_of(root), tree)
    write_upload(tree, target)
    for name, content in files.items():  # a download, which `write_upload` uses, writes nothing into .git
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_bytes(content)
    attach(str(target), has_items=False)
    return target / "code"


@pytest.fixture
def repository(tmp_path, request, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    root = tmp_path / "repository"
    root.mkdir()
    git(root, "init", "-q", f"--object-format={getattr(request, 'param', 'sha1')}")
    commit(root, "old message", {"a.py": "old content", "a/b c.py": "", "a-b/ü.py": "", "a0": ""})
    return root


@pytest.mark.parametrize("repository", ["sha1", "sha256"], indirect=True)
def test_git_responds_as_in_the_repository(repository, tmp_path):
    def compare(name, *more):
        run = as_in_a_run(repository, tmp_path / name)
        for query in (*QUERIES, *more):
            assert git(run, *query.split()) == git(repository, *query.split()), (name, query)
        return run

    commit(repository, "second", {"a.py": "2"})
    compare("untagged", "rev-list --count HEAD")
    git(repository, "tag", "-am", "release", "v1.2.0")
    compare("tagged")
    commit(repository, "third", {"a.py": "3"})
    git(repository, "tag", "best")
    commit(repository, "fourth", {"a.py": "4"})
    git(repository, "checkout", "-q", "--detach")
    write(repository, {"a.py": "edited", "new.py": ""})
    run = compare("changed")
    assert git(run, "describe", "--dirty").startswith("v1.2.0-2-g")
    assert state_of(repository).label == git(repository, "rev-parse", "HEAD") + "-dirty"
    assert b"old content" not in stored(run)
    for query in ("show HEAD:a.py", "show HEAD~1:a.py", "archive HEAD", "cat-file tag v1.2.0"):
        assert response(run, query) == response(repository, query) is not None
    for query in ("log -p", "show HEAD~2:a.py", "log -- a0", "blame HEAD~1 a.py", "diff HEAD~2"):
        assert response(run, query) is None, query


def response(directory, query):
    done = subprocess.run(["git", *query.split()], cwd=directory, capture_output=True)
    return None if done.returncode else done.stdout


def stored(directory):
    return response(directory, "cat-file --batch-all-objects --batch")


def assert_same(local, run, queries=QUERIES):
    for query in queries:
        assert git(run, *query.split()) == git(local, *query.split()), query


SITUATIONS = {
    "staged": "echo 1 >a.py; echo 1 >new; git add -A; echo 2 >a.py; echo 3 >later; git add -N later; chmod +x a0",
    "renamed": "seq 99 >n; git add n; git commit -m n; git mv n m; echo 1 >>m; git add m",
    "renamed_before": "seq 99 >n; git add n; git commit -m n; git mv n m; echo 1 >>m; git commit -am m",
    "merged": "git switch -c b; echo 1 >a0; git commit -am b; git switch -; echo >a.py; git commit -am a; git merge b",
    "conflict": "git switch -c b; echo 1 >a0; git commit -am b; git switch -; echo>a0; git commit -am a; ! git merge b",
    "worktree": "git worktree add ../other; echo 1 >../other/a.py",
    "shallow": "echo 1 >a0; git commit -am a; git clone --depth 1 file://$PWD ../other",
    "split_index": "git config core.splitIndex true; git config core.untrackedCache true; git status; echo 1 >a0",
    "sparse": "git sparse-checkout set --sparse-index a",
    "links": "ln -s a.py b; ln -s b c; ln -s /outside d; git add -A; git commit -m links; "
    "git commit --allow-empty -m later",
    "line_ends": "git config core.autocrlf true; printf 'a\\r\\n' >a0; git commit -am crlf",
    "filter": "git config filter.f.clean rev; echo 'a0 filter=f' >.gitattributes; echo ab >a0; git add -A; "
    "git commit -m f; touch -t 202001010000 a0",
}


def shell(directory, line):
    identity = {f"GIT_{role}_{part}": "test" for role in ("AUTHOR", "COMMITTER") for part in ("NAME", "EMAIL")}
    subprocess.run(["sh", "-ec", line], cwd=directory, env={**os.environ, **identity}, check=True)


@pytest.mark.parametrize("situation", SITUATIONS)
def test_git_responds_as_locally_and_the_original_stays_as_it_is(repository, tmp_path, caplog, situation):
    def snapshot():
        return {path: path.read_bytes() for path in repository.rglob("*") if path.is_file()}

    shell(repository, SITUATIONS[situation])
    local = tmp_path / "other" if (tmp_path / "other").exists() else repository
    before = snapshot()
    run = as_in_a_run(local, tmp_path / "run")
    assert (caplog.text, snapshot()) == ("", before)
    assert_same(local, run)


def test_git_sees_the_edits_of_the_run_and_a_walk_meets_none_of_its_files(repository, tmp_path):
    run = as_in_a_run(repository, tmp_path / "run")
    assert response(run, "diff-index --quiet HEAD") == b""
    assert sum(path.is_file() for path in run.rglob("*")) == 4
    for directory in (repository, run):
        write(directory, {"a.py": "edited"})
    assert_same(repository, run)


def test_no_version_of_an_excluded_file_is_sent(repository, tmp_path, caplog):
    commit(repository, "first", {"key": "private 1", "gone": "private 2"})
    commit(repository, "second", {"key": "private 3"})
    shell(repository, "echo private 4 >key; rm gone; echo something >new; git add -A")
    run = as_in_a_run(repository, tmp_path / "run", ["key", "gone"])
    assert b"private" not in stored(run)
    assert response(run, "show HEAD:key") is response(run, "archive HEAD") is None
    assert git(run, "status", "--porcelain") == "D  gone\nMD key\nA  new"
    assert "reports as deleted: key" in caplog.text
    assert git_directory(repository, state_of(repository), survey(repository, exclude=[".git"])) == {}


@pytest.mark.parametrize("change", ["true", "echo staged >key; git add key"])
def test_a_command_that_would_skip_a_missing_object_fails(repository, tmp_path, change):
    commit(repository, "first", {"key": "old key"})
    shell(repository, change)
    run = as_in_a_run(repository, tmp_path / "run", ["key"])
    for query in ("grep old HEAD", "grep none HEAD", "grep --cached old", "ls-tree -l HEAD", "cat-file -e HEAD:key"):
        done = subprocess.run(["git", *query.split()], cwd=run, capture_output=True, text=True)
        assert done.returncode not in (0, 1) and "orch has not uploaded" in done.stderr, query
    assert_same(repository, run, ("grep old HEAD -- a.py", "remote", "describe --always --dirty"))
    if change == "true":
        shell(run, "echo 1 >a0; git commit -am 'in the run'")


def test_a_subdirectory_is_the_top_and_has_nothing_of_the_rest(repository, tmp_path, caplog):
    commit(repository, "second", {"new/x.py": "1", "new/y/z.py": "2"})
    write(repository, {"new/x.py": "edited"})
    run = as_in_a_run(repository / "new", tmp_path / "run")
    assert caplog.messages == ["Not uploaded (the rest of the repository): git in the run has new/ as its top"]
    queries = ("status -s", "diff --relative HEAD", "show HEAD:./x.py", "ls-files", "ls-tree -r HEAD", "show -s")
    assert_same(repository / "new", run, (*queries, "log --format=%H%T", "describe --always --dirty"))
    assert b"old content" not in stored(run)


@pytest.mark.parametrize(
    "setup",
    [
        "git config filter.f.clean rev; echo 'w filter=f' >.gitattributes; echo ab >a/w; git add -A; git commit -m w",
        "echo '* text=auto' >.gitattributes; printf 'a\\r\\n' >a/w; git add -A; git commit -m w",
        "git update-index --skip-worktree 'a/b c.py'; echo 1 >'a/b c.py'",
    ],
)
def test_a_clean_subdirectory_stays_clean(repository, tmp_path, setup):
    shell(repository, setup)
    run = as_in_a_run(repository / "a", tmp_path / "run")
    assert_same(repository / "a", run, ("status -s", "describe --always --dirty", "diff HEAD"))


def test_a_submodule_has_its_own_commit(repository, tmp_path):
    shell(repository, "git clone . ../lib; git -c protocol.file.allow=always submodule add ../lib; git commit -m lib")
    write(repository, {"lib/a.py": "edited"})
    run = as_in_a_run(repository, tmp_path / "run")
    assert_same(repository, run, (*QUERIES, "submodule status"))
    assert_same(repository / "lib", run / "lib")


def test_a_long_history_reaches_the_nearest_tag_and_is_never_miscounted(repository, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(git_history, "RECENT_COMMITS", 2)
    dated = 'GIT_COMMITTER_DATE="@40000000$n +0000" git commit --allow-empty -m $n'
    shell(repository, f"for n in $(seq 10 29); do {dated}; done")
    assert_same(repository, as_in_a_run(repository, tmp_path / "untagged"))
    git(repository, "tag", "v1", "HEAD~6")
    run = as_in_a_run(repository, tmp_path / "tagged")
    assert_same(repository, run, ("describe --tags --dirty", "rev-list --count v1..HEAD", "log -1"))
    assert response(run, "rev-list --count HEAD") is None
    assert "long git history" in caplog.text


def test_only_a_real_change_makes_a_partial_upload_dirty(repository, tmp_path):
    assert git(as_in_a_run(repository, tmp_path / "excluded", ["a.py"]), "status", "--porcelain") == ""
    assert git(as_in_a_run(repository / "a", tmp_path / "clean"), "status", "--porcelain") == ""
    (repository / "a0").unlink()
    assert git(as_in_a_run(repository / "a", tmp_path / "dirty"), "describe", "--always", "--dirty").endswith("-dirty")


def test_a_cached_repository_follows_each_change(repository, tmp_path):
    steps = (
        "true", "git tag v1", "git tag -fam again v1", "git switch -c b", "echo 1 >a0", "git add a0", "echo 2 >a0",
        "git commit -am next", "git config core.abbrev 12", "chmod +x a0", "git config core.filemode false",
    )  # fmt: skip
    for number, step in enumerate(steps):
        shell(repository, step)
        assert_same(repository, as_in_a_run(repository, tmp_path / str(number)))
    assert b"old content" not in stored(as_in_a_run(repository, tmp_path / "excluded", ["a.py"]))


@pytest.mark.parametrize("top", ["", "a"])
def test_an_edit_only_adds_to_the_cached_repository(repository, tmp_path, monkeypatch, top):
    monkeypatch.setattr("orch.sdk.launch.uploads.git_directory.UNCHANGED_BYTES", 0)
    monkeypatch.setattr("orch.sdk.launch.uploads.git_directory.CHANGED_BYTES", 50)
    commit(repository, "more", {"a/one": "first", "a/two": "second", "a/staged": "third", "a/large": "large" * 9})
    commit(repository, "last", {"a0": "1"})
    root = repository / top
    shell(repository / "a", "printf staged >staged; git add staged; git config diff.autoRefreshIndex false")
    fills = calls_to(monkeypatch, "orch.sdk.launch.uploads.git_directory.history_of", history_of)
    steps = {
        "true": 1,
        "cp -p one ../../time; printf FIRST >one; touch -r ../../time one": 1,
        "echo again >>one; chmod +x two": 1,
        "echo again >>staged": 1,
        "printf first >one": 2,
        "rm two": 3,
    }
    for number, (step, count) in enumerate(steps.items()):
        shell(repository / "a", step)
        remote = as_in_a_run(root, tmp_path / str(number))
        assert len(fills) == count, step
        for command in ("diff --relative", "diff --cached --relative", "status --short ."):
            assert git(remote, *command.split()) == git(root, "--no-optional-locks", *command.split()), step
    shell(repository / "a", "echo beyond the limit >>large")
    assert b"largelarge" not in stored(as_in_a_run(root, tmp_path / "large"))


def calls_to(monkeypatch, name, function):
    calls = []
    monkeypatch.setattr(name, lambda *arguments: calls.append(arguments) or function(*arguments))
    return calls


def test_a_cached_repository_saves_work_and_repeats_its_warnings(repository, tmp_path, monkeypatch, caplog):
    def commands_after(name, files):
        write(repository, files)
        monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.defpath}")
        monkeypatch.setenv("COMMANDS", str(tmp_path / f"{name}.log"))
        as_in_a_run(repository / "a", tmp_path / name)
        return {"pack-objects", "update-index"} & set((tmp_path / f"{name}.log").read_text().split())

    write(tmp_path, {"bin/git": f'#!/bin/sh\necho "$@" >>"$COMMANDS"\nexec {shutil.which("git")} "$@"'})
    (tmp_path / "bin/git").chmod(0o755)
    assert commands_after("first", {"a0": "edited"}) == {"pack-objects", "update-index"}
    assert commands_after("output", {"a/result": "1"}) == set()
    assert commands_after("edit", {"a/b c.py": "1"}) == {"update-index"}
    assert caplog.text.count("has a/ as its top") == 3


def test_an_untracked_directory_has_no_commit(repository):
    write(repository, {"scratch/x.py": ""})
    assert state_of(repository / "scratch") is None


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("https://me:se@cret@example.com/a/b.git", "https://example.com/a/b.git"),
        ("https://token@example.com:8443/a?private_token=x", "https://example.com:8443/a"),
        ("https://me:12/cret@example.com/a", ""),
        ("ssh://git@example.com/a", "ssh://git@example.com/a"),
        ("git@example.com:a/b.git", "git@example.com:a/b.git"),
        ("ssh://me@example.com/a", "ssh://example.com/a"),
        ("ext::helper --token x", ""),
        ("/home/me/repository", ""),
    ],
)
def test_a_remote_loses_its_credentials(url, expected):
    assert public_url(url) == expected


def test_a_tag_of_a_tag_describes_the_commit(repository, tmp_path):
    git(repository, "tag", "-am", "candidate", "rc")
    git(repository, "tag", "-am", "release", "v1.0", "rc")
    git(repository, "tag", "-d", "rc")
    assert_same(repository, as_in_a_run(repository, tmp_path / "run"))


def test_a_file_that_is_only_announced_stays_unstaged_in_a_subdirectory(repository, tmp_path):
    write(repository, {"a/[new].py": "1"})
    git(repository, "add", "-N", "a")
    run = as_in_a_run(repository / "a", tmp_path / "run")
    assert_same(repository / "a", run, ("status --short", "diff --relative", "diff --relative --cached"))


def test_replaced_objects_are_named(repository, tmp_path, caplog):
    commit(repository, "second", {"a.py": "2"})
    as_in_a_run(repository, tmp_path / "before")
    assert not caplog.text
    git(repository, "replace", "--graft", "HEAD")
    as_in_a_run(repository, tmp_path / "after")
    assert "`git replace`" in caplog.text


@pytest.mark.parametrize("change", ["true", "rm a.py", "git rm -q a.py", "git mv a.py b.py; echo more >>b.py"])
def test_the_changes_and_the_last_commit_have_their_true_content(repository, tmp_path, change):
    commit(repository, "first", {"model.py": "first model", "old/gone.py": "gone content"})
    shutil.rmtree(repository / "old")
    commit(repository, "second", {"model.py": "second model"})
    shell(repository, change)
    run = as_in_a_run(repository, tmp_path / "run")
    for query in ("diff", "diff HEAD", "diff --stat", "show", "log -1 --stat", "diff HEAD~1"):
        assert response(run, query) == response(repository, query) is not None, query


@pytest.mark.parametrize("is_committed", [False, True])
@pytest.mark.parametrize(
    ("name", "exclude"), [("d/e/x.csv", ["**/*.csv"]), ("d/x", ["d/"]), ("x[1]", ["x[1]"]), (".env", [])]
)
def test_a_deleted_file_that_would_not_be_uploaded_is_not_sent(repository, tmp_path, name, exclude, is_committed):
    commit(repository, "first", {name: "private"})
    git(repository, "rm", "-q", f":(literal){name}")
    if is_committed:
        git(repository, "commit", "-qm", "second")
    as_in_a_run(repository, tmp_path / "cached")
    assert b"private" not in stored(as_in_a_run(repository, tmp_path / "run", exclude))


def test_the_last_commit_gets_the_room_that_the_changes_leave(repository, tmp_path, monkeypatch):
    monkeypatch.setattr("orch.sdk.launch.uploads.git_directory.CHANGED_BYTES", 15)
    commit(repository, "first", {"model": "replaced"})
    commit(repository, "second", {"model": "new"})
    shell(repository, "rm a.py")
    run = as_in_a_run(repository, tmp_path / "run")
    assert (b"old content" in response(run, "diff"), response(run, "show")) == (True, None)


LAST_COMMITS = {
    "edit": "echo private 2 >key",
    "deletion": "rm key",
    "addition": "mkdir keys; echo private 2 >keys/new",
    "file to directory": "rm key; mkdir key; echo private 2 >key/new",
}


@pytest.mark.parametrize("change", LAST_COMMITS)
@pytest.mark.parametrize("top", [".", "a"])
def test_the_last_commit_is_shown_without_its_excluded_paths(repository, tmp_path, caplog, top, change):
    local = repository / top
    commit(local, "first", {"key": "private 1", "model.py": "first model"})
    shell(local, LAST_COMMITS[change])
    commit(local, "second", {"model.py": "second model"})
    run = as_in_a_run(local, tmp_path / "run", ["key", "keys"])
    for query in ("show --relative", "log -1 --stat --relative", "diff HEAD~1 --relative"):
        assert response(run, query) == response(local, f"{query} -- model.py") is not None, query
    assert_same(local, run, ("status -s", "ls-tree -r HEAD", "log --format=%H%T%P"))
    assert b"private" not in stored(run)
    assert "`git show` in the run leaves out the last commit's changes to: key" in caplog.text


def test_a_first_commit_with_an_excluded_path_is_shown_without_its_changes(repository, tmp_path, caplog):
    run = as_in_a_run(repository, tmp_path / "run", ["a.py"])
    assert response(run, "show") == response(repository, "show -s") is not None
    assert "`git show` in the run leaves out all changes of the first commit, which has: a.py" in caplog.text


def test_a_deleted_excluded_file_is_named_because_its_diff_fails(repository, tmp_path, caplog):
    commit(repository, "second", {"a0": "2"})
    shell(repository, "rm a.py; echo 3 >a0")
    run = as_in_a_run(repository, tmp_path / "run", ["a.py"])
    assert "`git diff` in the run fails unless its paths leave out: a.py" in caplog.text
    assert response(run, "diff") is None
    assert_same(repository, run, ("status -s", "diff -- :!a.py"))


def test_a_run_gets_the_remote_without_its_credentials(repository, tmp_path):
    git(repository, "remote", "add", "origin", "https://me:secret@example.com/a.git")
    assert git(as_in_a_run(repository, tmp_path / "run"), "remote", "get-url", "origin") == "https://example.com/a.git"


def test_a_run_gets_no_repository_if_git_fails(repository, tmp_path, monkeypatch, caplog):
    script = (
        f'#!/bin/sh\ncase "$*" in *pack-objects*) echo no space >&2; exit 1;; esac\nexec {shutil.which("git")} "$@"'
    )
    write(tmp_path, {"bin/git": script})
    (tmp_path / "bin/git").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.defpath}")
    assert git_directory(repository, state_of(repository), survey(repository)) == {}
    assert "the run gets no git repository: git pack-objects failed" in caplog.text and "no space" in caplog.text


def test_a_cached_repository_follows_a_link_that_changes_again(repository, tmp_path):
    shell(repository, "ln -s a.py link && git add link && git commit -m link")
    for target in ("a0", "a"):
        shell(repository, f"ln -sfn {target} link")
        assert_same(repository, as_in_a_run(repository, tmp_path / f"run-{target}"))


LIMITS = "orch.sdk.launch.uploads.git_directory"


def test_a_subdirectory_without_its_own_git_directory_can_exclude_the_repository(repository):
    local = repository / "a"
    assert git_directory(local, state_of(local), survey(local, exclude=[".git"])) == {}


def test_an_inner_repository_follows_the_excluded_paths(repository, tmp_path, caplog):
    shell(repository, "git init -q empty; git clone -q . left-out; git clone -q . lib; cd lib; echo private >key")
    commit(repository / "lib", "second", {})
    run = as_in_a_run(repository, tmp_path / "run", ["left-out/.git", "lib/key"])
    assert [name for name in ("empty", "left-out", "lib") if (run / name / ".git").exists()] == ["lib"]
    assert b"private" not in stored(run / "lib") and git(run / "lib", "status", "-s") == ""
    assert caplog.messages[-1].endswith("the last commit's changes to: lib/key")


def test_an_excluded_submodule_is_not_reported_as_deleted(repository, tmp_path, caplog):
    shell(repository, "git clone -q . lib; git add lib; git commit -qm lib")
    assert (git(as_in_a_run(repository, tmp_path / "run", ["lib"]), "status", "-s"), caplog.text) == ("", "")


def test_a_file_outside_a_partial_upload_keeps_its_versions_here(repository, tmp_path):
    commit(repository, "second", {"a.py": "new content"})
    assert b"content" not in stored(as_in_a_run(repository, tmp_path / "run", whole=False, include=["a"]))


def test_a_submission_from_a_hook_leaves_the_users_index_alone_and_runs_no_hook(repository, tmp_path, monkeypatch):
    write(repository, {".git/hooks/post-index-change": f"#!/bin/sh\ntouch {tmp_path}/ran"})
    (repository / ".git/hooks/post-index-change").chmod(0o755)
    index = repository / ".git/index"
    before = index.read_bytes()
    monkeypatch.setenv("GIT_INDEX_FILE", str(index))
    for local in (repository, repository / "a"):
        assert git_directory(local, state_of(local), survey(local))
    assert index.read_bytes() == before and not (tmp_path / "ran").exists()


def test_the_smallest_unchanged_files_fill_their_own_limit(repository, tmp_path, monkeypatch):
    monkeypatch.setattr(f"{LIMITS}.CHANGED_BYTES", 0)
    monkeypatch.setattr(f"{LIMITS}.UNCHANGED_BYTES", 5)
    commit(repository, "second", {"a/changed": "1", "a/two": "22", "a/three": "333", "a/four": "4444"})
    write(repository, {"a/changed": "edited"})
    run = as_in_a_run(repository / "a", tmp_path / "run")
    contents = [response(run, f"show HEAD:{name}") for name in ("changed", "two", "three", "four")]
    assert contents == [None, b"22", b"333", None]
    assert git(run, "ls-files", "-t", "four", "two").splitlines() == ["S four", "H two"]


def test_the_last_commit_lists_its_names_although_a_deleted_file_is_too_large(repository, tmp_path, monkeypatch):
    monkeypatch.setattr(f"{LIMITS}.CHANGED_BYTES", 0)
    (repository / "a.py").unlink()
    commit(repository, "second", {"new.py": "other lines"})
    assert_same(repository, as_in_a_run(repository, tmp_path / "run"), ["show --name-status"])


def test_an_edit_that_keeps_the_size_and_the_second_is_seen(repository, tmp_path):
    shell(repository, "echo 1 >a0; touch -d @1000 a0; git commit -qam a; echo 2 >n; touch -d @1000 n; mv n a0")
    shell(repository, "git config core.eol lf; git config core.symlinks false")
    run = as_in_a_run(repository, tmp_path / "run")
    assert git(run, "diff", "--name-only") == "a0"
    assert_same(repository, run, ("config core.eol", "config core.symlinks"))
    assert git(run, "config", "gc.auto") == "0"


def test_a_cached_repository_follows_a_new_time_and_the_deletion_of_a_withheld_file(repository, tmp_path, caplog):
    for number, step in enumerate(("touch -d @1000 a.py", "touch -d @2000 a.py")):
        shell(repository, step)
        assert response(as_in_a_run(repository, tmp_path / str(number)), "diff-index --quiet HEAD") == b""
    for step, warnings in (("echo 1 >a0", 1), ("rm a0", 0)):
        shell(repository, step)
        caplog.clear()
        git_directory(repository, state_of(repository), survey(repository, whole=False, include=["a"], exclude=["a0"]))
        assert caplog.text.count("reports as deleted: a0") == warnings


def test_each_parent_of_a_merge_is_compared_without_the_excluded_paths(repository, tmp_path):
    shell(repository, "git switch -qc b; echo 1 >a0; git commit -qam b; git switch -q -")
    commit(repository, "first", {"key": "private", "a.py": "new content"})
    git(repository, "merge", "-q", "--no-edit", "b")
    run = as_in_a_run(repository, tmp_path / "run", ["key"])
    assert response(run, "diff HEAD^2 HEAD") == response(repository, "diff HEAD^2 HEAD -- a.py") is not None


@pytest.mark.parametrize("missing", ["blob:none", "tree:0"])
def test_a_partial_clone_gives_the_objects_that_it_has(repository, tmp_path, caplog, missing):
    commit(repository, "second", {"a.py": "2"})
    shell(repository, f"git config uploadpack.allowFilter true; git clone -q --filter={missing} file://$PWD ../other")
    shutil.rmtree(repository)
    run = as_in_a_run(tmp_path / "other", tmp_path / "run")
    assert caplog.text == ""
    assert_same(tmp_path / "other", run, ("status -s", "show HEAD:a.py", "rev-list HEAD"))
