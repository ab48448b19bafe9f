"""Where a task's mounts would show orch's private paths. A probe that fails stands for a mount that hangs."""

import pytest

from orch.common.interfaces import Mount
from orch.common.limits.deadlines import PathHangs
from orch.drivers import hidden_paths
from orch.drivers.hidden_paths import HiddenPaths
from orch.drivers.processes import task_root
from tests.support.cases import cases


def masks(root, hidden, source, shown=()):
    paths = HiddenPaths([str(root / path) for path in hidden], root / "cache")
    view = task_root.HostView([str(root / path) for path in shown], paths)
    return view.masks([Mount(host_path=str(root / source), task_path="/data")])


@cases(
    "hidden, source, shown, expected",
    below_the_mount=(["share/keys"], "share", [], ["/data/keys"]),
    elsewhere=(["keys"], "share", [], []),
    the_mount_itself=(["share"], "share", [], []),
    shown_by_the_operator=(["share/keys"], "share", ["share/keys"], []),
    below_another_mask=(["share/keys", "share/keys/old"], "share", [], ["/data/keys"]),
    below_a_hidden_mount=(["share", "share/keys"], "share", [], ["/data/keys"]),
    named_through_a_link=(["link/keys"], "share", [], ["/data/keys"]),
    mounted_through_a_link=(["share/keys"], "link", [], ["/data/keys"]),
)
def test_the_masks_of_a_hidden_path(tmp_path, hidden, source, shown, expected):
    (tmp_path / "link").symlink_to("share")
    assert masks(tmp_path, hidden, source, shown) == expected


def test_a_hung_path_holds_back_only_a_task_that_would_see_the_path(tmp_path, monkeypatch):
    def hang(path):
        raise PathHangs(path)

    monkeypatch.setattr(task_root, "probe_unless_recent", hang)
    assert masks(tmp_path, ["share/keys"], "other") == []
    with pytest.raises(PathHangs, match="share/keys"):
        masks(tmp_path, ["share/keys"], "share")


@cases(
    "target, real", parent=("../share", "share/keys"), chain=("../next", "share/keys"), loop=("link", "etc/link/keys")
)
def test_the_links_before_a_hung_mount_are_followed(tmp_path, monkeypatch, target, real):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/link").symlink_to(target)
    (tmp_path / "next").symlink_to("share")
    monkeypatch.setattr(hidden_paths, "responds", lambda _: False)
    monkeypatch.setattr(hidden_paths, "within_deadline", lambda _, work: work())
    assert HiddenPaths([f"{tmp_path}/etc/link/keys"], tmp_path / "cache").resolved() == {tmp_path / real}
