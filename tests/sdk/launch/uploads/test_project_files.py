"""What a run uploads, and what its requirements refer to."""

import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.sdk.launch.uploads.project_files import survey
from orch.task.packages.requirements import Sources
from tests.support.cases import cases
from tests.support.projects import write, write_upload


def test_the_task_gets_what_git_shows_with_empty_directories_and_inner_links(tmp_path):
    root, task = tmp_path / "project", tmp_path / "task"
    subprocess.run(["git", "init", "-q", root], check=True)
    write(root, {
        ".gitignore": "log*\n*.pt\ndata/\n.env\n", ".git/info/exclude": "notes.txt\n", "notes.txt": "", ".env": "key",
        "utils/logging_setup.py": "tracked", "conf/base/a.yaml": "a", "saved/old.pt": "", "data/x": "",
        "env/pyvenv.cfg": "",
    })  # fmt: skip
    subprocess.run(["git", "add", "-f", "utils/logging_setup.py"], cwd=root, check=True)
    (root / "checkpoints").mkdir()
    links = {"conf/current": "base", "whole": root / "conf/base/a.yaml", "out": "..", "key": ".env", "git": ".git/HEAD"}
    for name, target in links.items():
        (root / name).symlink_to(target)
    tree = survey(root)
    task.mkdir()
    write_upload(tree, task)
    assert {path.relative_to(task / "code").as_posix() for path in (task / "code").rglob("*")} == {
        ".gitignore", "utils", "utils/logging_setup.py", "conf", "conf/base", "conf/base/a.yaml", "conf/current",
        "checkpoints", "saved", "whole",
    }  # fmt: skip
    assert (task / "code/conf/current/a.yaml").read_text() == "a"
    assert (task / "code/whole").resolve() == task / "code/conf/base/a.yaml"
    advice = "; to upload a path, use -include PATH or include=[PATH]"
    assert tree.notes() == [
        "Not uploaded (untracked credential files): .env; to pass a file's variables to a run, use -env-file FILE; "
        "to upload a file, use -include FILE or include=[FILE]",
        "Not uploaded (ignored by git): data/, notes.txt, saved/old.pt" + advice,
        "Not uploaded (virtual environments): env/",
        "Not uploaded (links to what is not uploaded): git, key",
        "Not uploaded (links that leave the directory): out" + advice,
    ]


@pytest.mark.parametrize(
    ("line", "paths", "can_change"),
    [
        ("torch==2.4", [], False),
        ("lib", [], False),
        ("libs/lib1", ["libs/lib1"], False),
        ("./libs/lib1[extra] ; python_version > '3'", ["libs/lib1"], False),
        ("lib1 @ file:libs/lib1", ["libs/lib1"], False),
        ("tiny-1.0-py3-none-any.whl", ["tiny-1.0-py3-none-any.whl"], False),
        ("-e .", ["."], True),
        ("-r req/all.txt", ["req/all.txt", "req/base.txt", "libs/lib1"], False),
        ("x @ git+https://example.com/x@main", [], True),
        (f"git+https://example.com/x@{'a' * 40}", [], False),
        ("https://example.com/x/archive/main.zip", [], True),
    ],
)
def test_requirements_name_their_local_paths(tmp_path, line, paths, can_change):
    write(tmp_path, {"lib/x": "", "req/all.txt": "\ufeff# all\r\n--requirement=base.txt  # loop\r\n"})
    (tmp_path / "req/base.txt").write_text("-r all.txt\n\\\n  libs/lib1\n", "utf-16")
    found = Sources(tmp_path, [line], {})
    assert (found.paths, found.can_change) == ([tmp_path / one for one in paths], can_change)


@given(st.lists(st.sampled_from(["-r", "-e", "-f", " ", "@", "file:", "/", ".", "[", ";", "%00", "\0"]) | st.text()))
def test_any_requirement_is_read_without_an_error(tmp_path_factory, words):
    root = tmp_path_factory.getbasetemp() / "absent"
    assert all(path.is_absolute() for path in Sources(root, ["".join(words)], {}).paths)


@cases(
    "name, exclude, is_omitted",
    an_ordinary_file=("src/gone.py", ["./*.py", "src/*.csv", "./gone.py"], False),
    a_name_at_any_depth=("src/gone.py", ["gone.*"], True),
    below_an_ignored_directory=("data/deep/gone", [], True),
    below_a_matching_directory=("logs-1/gone", ["logs-*"], True),
    a_pattern_for_any_depth_at_the_top=("gone.csv", ["**/*.csv"], True),
    a_pattern_that_is_longer=("src", ["src/*"], False),
    a_name_with_brackets=("x[1]", ["x[1]"], True),
    the_whole_directory=("src/gone.py", ["."], True),
    credentials_in_a_directory=("keys/id_rsa", [], True),
    a_private_key=("server.pem", [], True),
)
def test_whether_a_deleted_file_would_have_been_left_out(tmp_path, name, exclude, is_omitted):
    write(tmp_path, {".gitignore": "data/", "data/rows": ""})
    assert survey(tmp_path, exclude=exclude).would_omit(name) == is_omitted
