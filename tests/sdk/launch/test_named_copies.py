"""An upload that is mostly named data."""

import pytest

from orch.sdk.launch.uploads.named_copies import NEAR, named_copies

MIB = 1 << 20
VERSIONS = {3 * MIB: "corpus@1", 5: "tiny@1"}


@pytest.mark.parametrize(
    ("sizes", "copies"),
    [
        ({"train.py": 5, "data/a/x": MIB, "data/a/y": 2 * MIB}, {"data": "corpus@1"}),
        ({"train.py": 5, "data/x.bin": 3 * MIB, "data/notes": 9}, {"data/x.bin": "corpus@1"}),
        ({"other": 4 * MIB, "data/x": 3 * MIB}, {}),
        ({"train.py": 5}, {}),
    ],
)
def test_copies_count_only_if_they_are_most_of_the_upload(sizes, copies):
    assert named_copies(sizes, VERSIONS) == copies


@pytest.mark.parametrize(("added", "copies"), [(60_000, {"data": "corpus@1"}), (70_000, {})])
def test_a_copy_may_have_changed_a_little(added, copies):
    sizes = {"train.py": 5, "data/x": MIB, "data/y": 2 * MIB, "data/new": added}
    assert named_copies(sizes, VERSIONS, margin=NEAR) == copies
