"""What a rank with `restore_own_files` gets of a file that another rank has too."""

import pytest

from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest, merge
from orch.core.run_data.own_files import own_part


def kept(creator, kind=Kind.FILE):
    return Manifest.plain([Entry(b"a", kind, digest=b"old", is_restored=True, creator=creator)])


def written(creator, digest=b"new"):
    return Manifest.plain([Entry(b"a", digest=digest, creator=creator)])


def deleted(creator):
    return Manifest(files={FileRole.DELETED: (Entry(b"a", creator=creator),)})


@pytest.mark.parametrize(
    ("parts", "restored"),
    [
        ((kept(0), kept(0)), [(b"old", 0), (b"old", 0)]),
        ((kept(1), kept(1)), [(b"old", 1), None]),
        ((kept(2), kept(2)), [None, (b"old", 2)]),
        ((kept(2), Manifest()), [(b"old", 0), None]),
        ((kept(1), written(1)), [(b"new", 0), (b"new", 0)]),
        ((kept(1), written(2)), [(b"old", 1), (b"new", 2)]),
        ((written(1), kept(2)), [(b"new", 1), (b"old", 2)]),
        ((kept(0), written(0)), [None, (b"new", 2)]),
        ((written(1), written(1, b"other")), [(b"new", 1), (b"other", 2)]),
        ((kept(1), deleted(1)), [None, None]),
        ((kept(0), deleted(0)), [None, None]),
        ((kept(1), deleted(2)), [(b"old", 1), None]),
        ((deleted(1), kept(2)), [None, (b"old", 2)]),
        ((kept(1, Kind.DIRECTORY), kept(1, Kind.DIRECTORY)), [(b"old", 1), (b"old", 1)]),
    ],
)
def test_the_content_and_the_creator_that_each_rank_restores(parts, restored):
    trees = [own_part(merge(parts), parts, rank, 2).entries for rank in (0, 1)]
    assert [next(((entry.digest, entry.creator) for entry in tree), None) for tree in trees] == restored
