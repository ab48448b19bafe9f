"""The private layer over an input, as a task without root's rights finds it."""

import subprocess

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
