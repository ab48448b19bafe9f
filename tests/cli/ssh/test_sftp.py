"""The run's SFTP server, with OpenSSH's client, and with damaged packets."""

import io
import os
import random
import struct
import subprocess
import sys

import pytest

from orch.cli.ssh.in_run import sftp
from tests.support.programs import program


def batch(directory, commands):
    server = f"{sys.executable} -I -S {sftp.__file__}"
    words = [program("sftp"), "-F", "none", "-D", server, "-b", "-"]
    return subprocess.run(words, input=commands, cwd=directory, capture_output=True, text=True, check=False)


def test_a_tree_travels_both_ways_with_its_modes_and_times(tmp_path):
    content = random.Random(1).randbytes(700_001)
    (tmp_path / "tree/many").mkdir(parents=True)
    for number in range(250):
        (tmp_path / f"tree/many/{number}").touch()
    source = tmp_path / "tree/größe 1"
    source.write_bytes(content)
    source.chmod(0o751)
    os.utime(source, (5, 1_000_000))
    done = batch(tmp_path, "put -rpf tree remote\nget -rp remote back\n")
    assert done.returncode == 0, done
    copy = tmp_path / "back/größe 1"
    assert (copy.read_bytes(), copy.stat().st_mode & 0o777, copy.stat().st_mtime) == (content, 0o751, 1_000_000)
    assert len(list((tmp_path / "back/many").iterdir())) == 250


def test_names_are_made_listed_and_removed(tmp_path):
    (tmp_path / "whole").write_text("0123456789")
    (tmp_path / "part").write_text("0123")
    (tmp_path / "old").write_text("old")
    commands = (
        "reput whole part\nmkdir d\nrename part old\nln -s old soft\nln old hard\nchmod 600 old\nrmdir d\nrm whole"
    )
    done = batch(tmp_path, f"{commands}\nls -l\ndf\n")
    assert done.returncode == 0, done
    assert {path.name: path.is_symlink() for path in tmp_path.iterdir()} == {"hard": False, "old": False, "soft": True}
    assert (tmp_path / "hard").read_text() == (tmp_path / "soft").read_text() == "0123456789"
    assert ["-rw-------", "2"] in [line.split()[:2] for line in done.stdout.splitlines()] and "Avail" in done.stdout


@pytest.mark.parametrize(
    ("command", "error"), [("get absent", "not found"), ("rename -l a b", "Failure"), ("mkdir a/d", "No such file")]
)
def test_a_failed_request_changes_nothing(tmp_path, command, error):
    for name in "ab":
        (tmp_path / name).write_text(name)
    done = batch(tmp_path, command)
    assert done.returncode == 1 and error in done.stderr, done
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"a": "a", "b": "b"}


def test_every_damaged_request_gets_a_response_with_its_id(tmp_path, monkeypatch):
    """No field has a slash or a dot, so all paths are in the test's directory."""
    monkeypatch.chdir(tmp_path)
    rng, server = random.Random(2), sftp.Server()
    names = b"", b"0", b"1", b"a", b"b", b"\0", b"\xff", b"fsync@openssh.com", b"statvfs@openssh.com"
    numbers = 0, 1, 2, 4, 8, 15, 26, 2**31 + 2**20, 2**32 - 1
    fields = [*map(sftp.string, names), *(struct.pack(">I", number) for number in numbers), b"\1"]
    kinds = set()
    for number in range(3000):
        head = struct.pack(">BI", rng.choice([*range(3, 23), sftp.EXTENDED]), number)
        response = server.respond(head + b"".join(rng.choices(fields, k=rng.randrange(6))))
        assert response[1:5] == head[1:]
        kinds.add(response[0])
    assert kinds >= {sftp.STATUS, sftp.HANDLE, sftp.NAME, sftp.ATTRS}


@pytest.mark.parametrize("stream", [b"\xff\xff\xff\xff", b"\0\0\0\1x", b"\0\0\0\x09\3\0\0"])
def test_a_broken_stream_ends_the_session(stream):
    with pytest.raises(SystemExit, match="sftp: "):
        sftp.serve(io.BytesIO(stream), io.BytesIO())
