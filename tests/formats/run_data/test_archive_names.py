"""Which stored archives are current."""

from hypothesis import given
from hypothesis import strategies as st

from orch.formats.run_data.archive_names import Archive, layers, superseded

SLOT = "0" * 8


def archive(attempt, rank, generation):
    return Archive("checkpoint", SLOT, attempt, rank, generation)


def test_another_ranks_shard_stays_until_rank_0_has_stored_a_later_attempt():
    first = [archive(1, 0, 1), archive(1, 1, 1), archive(2, 1, 1)]
    assert layers(one.name for one in first) == first
    assert layers(one.name for one in (*first, archive(2, 0, 1))) == [archive(2, 0, 1), archive(2, 1, 1)]


def test_parts_without_a_head_supersede_nothing():
    old, new = archive(1, 0, 1), archive(1, 0, 2)
    names = ["result-0", old.name, old.part(0), new.part(0)]
    assert superseded(names) == set()
    assert superseded([*names, new.name]) == {old.name, old.part(0)}


@given(st.lists(st.builds(archive, *[st.integers(0, 2)] * 3)))
def test_removing_superseded_blobs_at_any_moment_leaves_the_current_archives_whole(written):
    kept, every = set(), set()
    for one in written:
        every |= {one.name, one.part(0)}
        kept |= {one.name, one.part(0)}
        kept -= superseded(kept)
        assert layers(kept) == layers(every)
        assert kept == {name for current in layers(every) for name in (current.name, current.part(0))}
