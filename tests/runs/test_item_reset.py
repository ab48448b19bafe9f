"""What an item leaves behind is undone, and nothing else."""

from orch.runs.task.item_files import ItemFiles


def test_nothing_behind_a_link_is_deleted(tmp_path, monkeypatch):
    (tmp_path / "volume/sweep").mkdir(parents=True)
    (tmp_path / "volume/sweep/old").touch()
    (tmp_path / "code").mkdir()
    monkeypatch.chdir(tmp_path / "code")
    files = ItemFiles(["runs/sweep"], tmp_path)
    (tmp_path / "code/runs").symlink_to(tmp_path / "volume")
    files.remove(files.written())
    assert (tmp_path / "volume/sweep/old").exists()
