"""An upload that is mostly named data."""

from pathlib import Path

import pytest

from orch.model.errors import Forbidden
from orch.sdk.launch.uploads.named_copies import NEAR, named_copies, warn_of_named_copies
from orch.sdk.launch.uploads.project_files import Tree
from tests.sdk.scripted_client import ScriptedClient
from tests.support.cases import cases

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


def names(*sizes):
    return [{"Versions": [{"Size": size, "Ref": f"corpus@{number}"}]} for number, size in enumerate(sizes, 1)]


@cases(
    "size, response, requests, found",
    an_exact_size_beats_a_near_size=(MIB, names(MIB + 1, MIB), 1, ["data has exactly the size of corpus@2"]),
    other_data=(MIB, names(2 * MIB), 1, []),
    a_token_that_cannot_list_names=(MIB, Forbidden("denied"), 1, []),
    a_small_upload=(MIB - 1, names(MIB - 1), 0, []),
)
def test_only_a_large_copy_gets_a_warning(caplog, size, response, requests, found):
    client = ScriptedClient(response)
    warn_of_named_copies(client, "default", Tree(Path(), files={"data": (size, 0, 0, 0)}))
    assert [message.partition(": ")[2].partition(". ")[0] for message in caplog.messages] == found
    assert len(client.sent) == requests
