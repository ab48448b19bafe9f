"""A gang's generation in which several ranks have opened one restored SQLite database."""

import sqlite3
from contextlib import ExitStack, closing

import pytest

from orch.core.run_data.manifest import Entry, Manifest, merge

SAVE = "insert into steps values (2)"
READ = "select * from steps"


def files_of(directory):
    return {path.name.encode(): path.read_bytes() for path in directory.iterdir()}


def connect(directory, files):
    directory.mkdir()
    for name, content in files.items():
        (directory / name.decode()).write_bytes(content)
    return closing(sqlite3.connect(directory / "state.db", isolation_level=None))


def part_of(directory, restored):
    """A rank's manifest, with each file's content as its digest. Rank 0 has created the restored files."""
    entries = (
        Entry(name, digest=content, is_restored=restored.get(name) == content, creator=int(name in restored))
        for name, content in files_of(directory).items()
    )
    return Manifest.plain(entries)


@pytest.mark.parametrize(
    ("statements", "stay_open"),
    [
        pytest.param((SAVE, READ), (True, True), id="the reader has an empty log"),
        pytest.param((SAVE, "insert into steps values (0)"), (False, True), id="only the other rank has a log"),
        pytest.param((SAVE, "vacuum"), (True, False), id="the creator has only written its log"),
    ],
)
def test_a_database_and_its_journals_come_from_the_creator(tmp_path, statements, stay_open):
    with connect(tmp_path / "first", {}) as database:
        database.executescript("""
            pragma journal_mode = wal; create table old (a); create table steps (step); insert into steps values (1);
            drop table old
        """)
    restored = files_of(tmp_path / "first")
    with ExitStack() as stack:
        for rank, statement in enumerate(statements):
            database = stack.enter_context(connect(tmp_path / str(rank), restored))
            database.execute(statement).fetchall()
            if not stay_open[rank]:
                database.close()
        merged = merge([part_of(tmp_path / str(rank), restored) for rank in range(2)])
    with connect(tmp_path / "next", {entry.path: entry.digest for entry in merged.entries}) as database:
        assert database.execute(READ).fetchall() == [(1,), (2,)]
        assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
