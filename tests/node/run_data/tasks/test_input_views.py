"""The private layer over an input, as a task without root's rights finds it."""

import subprocess

from orch.node.fs import mounts
from orch.node.run_data.tasks.input_views import mount_view, remove_views
from tests.support.marks import needs_isolation

NOBODY = 65534


@needs_isolation
def test_a_task_adds_private_files_and_cannot_remove_the_versions_files(tmp_path):
    tree = tmp_path / "tree"
    (tree / "sub").mkdir(parents=True)
    for name in ("a", "sub/b"):
        (tree / name).write_text("rows")
    script = "touch cache sub/lock; rm -f a sub/b; echo *; echo sub/*"
    try:
        view = mount_view(tree, tmp_path / "views" / "0")
        task = subprocess.run(["sh", "-c", script], cwd=view, user=NOBODY, capture_output=True, text=True, check=True)
    finally:
        remove_views(tmp_path / "views")
    assert task.stdout == "a cache sub\nsub/b sub/lock\n"
    assert sorted(path.name for path in tree.rglob("*")) == ["a", "b", "sub"]


def test_only_the_directories_of_a_view_are_open_to_all_and_only_the_agent_reaches_its_layers(tmp_path, monkeypatch):
    mounted = []
    monkeypatch.setattr(mounts, "mount_overlay", lambda *paths, source: mounted.append(paths))
    tree, views = tmp_path / "tree", tmp_path / "views"
    (tree / "a/b").mkdir(parents=True)
    (tree / "a/file").touch(0o600)
    (tmp_path / "outside").mkdir(0o700)
    (tree / "link").symlink_to(tmp_path / "outside")
    assert mount_view(tree, views / "0") == views / "0/view"
    assert mounted == [(tree, views / "0/upper", views / "0/work", views / "0/view")]
    modes = dict.fromkeys(("tree", "tree/a", "tree/a/b", "views/0/upper"), 0o1777)
    modes |= {"tree/a/file": 0o600, "outside": 0o700, "views": 0o700}
    assert {name: (tmp_path / name).stat().st_mode & 0o7777 for name in modes} == modes
    remove_views(views)
    assert not views.exists()
