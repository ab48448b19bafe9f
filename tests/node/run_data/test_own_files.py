"""With `restore_own_files`, each rank gets its own files, and no file is lost."""

from random import Random

import pytest
from msgspec.structs import replace

from orch.core.run_data.manifest import Entry, FileRole, Manifest, conflicting, contested, merge
from orch.core.run_data.own_files import own_part, with_own_versions
from orch.model.errors import OrchError
from tests.support.steered_run import GANG
from tests.support.wait import wait_until


def attempt(parts, writes, deletes=None, *, is_own=True):
    """The parts that an attempt with one rank for each of `writes` stores, and the files that each rank had."""
    stored, seen = [], []
    for rank, written in enumerate(writes):
        merged = merge(parts) if parts else Manifest()
        tree = own_part(merged, parts, rank, len(writes)) if is_own else merged
        files = {entry.path: replace(entry, is_restored=True) for entry in tree.entries}
        seen.append({path.decode(): entry.digest.decode() for path, entry in files.items()})
        removed = tuple(files.pop(name.encode()) for name in (deletes or {}).get(rank, ()))
        for name, content in written.items():
            creator = files.get(name.encode(), Entry(b"")).creator
            files[name.encode()] = Entry(name.encode(), digest=content.encode(), creator=creator)
        stored.append(Manifest(files={FileRole.WRITTEN: tuple(files.values()), FileRole.DELETED: removed}))
    return stored, seen


def test_each_rank_keeps_its_version_of_a_name_through_idle_attempts():
    parts, _ = attempt([], [{"state": "a", "lock": "a"}, {"state": "b", "lock": "b"}])
    parts, _ = attempt(parts, [{"state": "c"}, {}], {0: ["lock"]})
    for _ in range(2):
        parts, seen = attempt(parts, [{}, {}])
        assert seen == [{"state": "c"}, {"state": "b", "lock": "b"}]
    assert contested(parts) == [b"state"]


@pytest.mark.parametrize("ranks", [1, 3])
def test_after_a_change_of_the_number_of_ranks_all_get_all_until_they_save(ranks):
    parts, _ = attempt([], [{"old0": "a"}, {"old1": "b"}])
    for _ in range(2):
        parts, seen = attempt(parts, [{}] * ranks)
        assert seen == [{"old0": "a", "old1": "b"}] * ranks
    parts, _ = attempt(parts, [{f"new{rank}": "c"} for rank in range(ranks)], {0: ["old0", "old1"]})
    assert attempt(parts, [{}] * ranks)[1] == [{f"new{rank}": "c"} for rank in range(ranks)]


def test_no_file_is_lost_whatever_the_attempts_restore():
    for seed in range(200):
        check_attempts(Random(seed))


def check_attempts(rng):
    parts, expected = [], {}
    for number in range(8):
        writes = [{} for _ in range(rng.choice((2, 2, 2, 1, 3)))]
        is_own = rng.random() < 0.7
        seen = attempt(parts, writes, is_own=is_own)[1]
        assert {pair for files in seen for pair in files.items()} == expected.items()
        rank = rng.randrange(len(writes))
        writes[rank] = {name: str(number) for name in (f"new{number}", *sorted(seen[rank])[: rng.randrange(2)])}
        parts, _ = attempt(parts, writes, is_own=is_own)
        expected |= writes[rank]
        assert {entry.path.decode(): entry.digest.decode() for entry in merge(parts).entries} == expected


def test_a_gang_restores_each_ranks_own_files_and_still_stores_all(run):
    code = """
        print(sorted(os.listdir("c")))
        write(f"c/shard{rank}-{len(os.listdir('c'))}")
        wait("end")
    """
    run.start(code, group=GANG["group"], Orch={**GANG["Orch"], "RestoreOwnFiles": True})
    wait_until(lambda: len(run.files()) == 2)
    run.move()
    wait_until(lambda: len(run.files()) == 4)
    assert sorted(run.files()) == ["c/shard0-0", "c/shard0-1", "c/shard1-0", "c/shard1-1"]
    assert run.log() == "['shard0-0']\n"


def test_only_a_gang_with_files_can_restore_its_own_files(run):
    with pytest.raises(OrchError, match="restore_own_files needs a gang"):
        run.start("", Orch={"RestoreOwnFiles": True})
    run.start("")


def restored_by_rank(*parts):
    ranks = [Manifest.plain(entries) for entries in parts]
    trees = (with_own_versions(merge(ranks), ranks, rank) for rank in range(len(ranks)))
    return [{entry.path: entry.digest for entry in tree.entries} for tree in trees]


def test_a_rank_that_has_only_opened_a_database_gets_the_creators_journal():
    creator = [Entry(b"db", digest=b"new", creator=1), Entry(b"db-wal", digest=b"commits")]
    reader = [Entry(b"db", digest=b"old", creator=1, is_restored=True), Entry(b"db-wal", digest=b"empty")]
    assert restored_by_rank(creator, reader) == [{b"db": b"new", b"db-wal": b"commits"}] * 2
    assert conflicting([Manifest.plain(creator), Manifest.plain(reader)]) == []


def test_a_ranks_own_database_never_meets_the_journal_of_another():
    first = [Entry(b"db", digest=b"0")]
    second = [Entry(b"db", digest=b"1"), Entry(b"db-wal", digest=b"commits")]
    assert restored_by_rank(first, second) == [{b"db": b"0"}, {b"db": b"1", b"db-wal": b"commits"}]
