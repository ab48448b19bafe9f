"""A reader that is slower than rotation gets each file whole or not at all, and can tell which."""

from orch.node.fs.files import AllocFiles
from orch.node.fs.follow import LOGS, follow_logs
from orch.sdk.client.log_position import Rotation


def test_a_removed_file_is_read_to_its_end_and_a_gap_is_named(tmp_path):
    logs = tmp_path / LOGS
    logs.mkdir(parents=True)
    (logs / "t.stdout.0").write_bytes(b"a")
    exits = []
    pieces = follow_logs(AllocFiles(tmp_path), "t.stdout", is_over=lambda: bool(exits))
    assert [next(pieces).data, next(pieces).data] == [b"a", b""]
    (logs / "t.stdout.0").write_bytes(b"ab")
    (logs / "t.stdout.0").unlink()
    (logs / "t.stdout.3").write_bytes(b"c")
    exits.append(0)
    rest = list(pieces)
    assert [piece.data for piece in rest] == [b"b", b"c"]
    gaps = []
    rotation = Rotation(gaps.append)
    for piece in rest:
        rotation.see(piece.file)
    assert gaps == ["log rotation has removed 2 files in the middle"]


def test_a_rotation_just_before_the_exit_is_followed(tmp_path):
    logs = tmp_path / LOGS
    logs.mkdir(parents=True)
    (logs / "t.stdout.0").write_bytes(b"a")

    def rotate_and_exit():
        (logs / "t.stdout.1").write_bytes(b"b")
        return True

    assert [piece.data for piece in follow_logs(AllocFiles(tmp_path), "t.stdout", is_over=rotate_and_exit)] == [
        b"a",
        b"b",
    ]
