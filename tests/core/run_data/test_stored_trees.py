"""Which entries of a stored tree a user's paths mean."""

from hypothesis import given
from hypothesis import strategies as st

from orch.core.run_data.manifest import Entry, Kind
from orch.core.run_data.stored_trees import PathIndex, Tree, is_at_or_below, normal_path, overlay
from tests.support.cases import cases

LINKS = {"last": "steps/3", "steps/3/base": "../../base", "loop": "loop", "out/away": "../../x", "here/up": ".."}
FILES = ["base", "out/a", "out/a b", "out.txt", "out0", "steps/2/model", "steps/3/model", "steps/3/state"]


def files(*names):
    return {name: Entry(name.encode()) for name in names}


def links(targets):
    return {name: Entry(name.encode(), Kind.SYMLINK, target=target.encode()) for name, target in targets.items()}


INDEX = PathIndex(Tree(files(*FILES) | links(LINKS)), bytes.decode)


@cases(
    "path, names",
    a_file=("out/a", ["out/a"]),
    a_directory=("./out//", ["out/a", "out/a b", "out/away"]),
    everything=(".", [*FILES, *LINKS]),
    a_link_and_all_that_it_leads_to=("last", ["last", "steps/3/model", "steps/3/state", "steps/3/base", "base"]),
    a_path_through_a_link=("last/model", ["last", "steps/3/model"]),
    a_link_to_the_top=("here/up/base", ["here/up", "base"]),
    a_loop=("loop", ["loop"]),
)
def test_a_path_selects(path, names):
    assert INDEX.has(normal_path(path))
    assert sorted(INDEX.select([normal_path(path)]).written) == sorted(names)


@cases(
    "path, nearest",
    a_misspelling=("steps/3/modle", "steps/3/model"),
    another_directory=("state", "steps/3/state"),
    another_case=("Base", "base"),
    a_directory=("step", "steps"),
    behind_a_link=("last/stat", "last"),
    an_absolute_path=("/home/ann/out.txt", "out.txt"),
)
def test_a_missing_path_has_near_names(path, nearest):
    assert not INDEX.has(path) and nearest in INDEX.nearest(path)


def test_only_the_deletions_below_a_path_apply_and_a_deleted_file_is_missing():
    index = PathIndex(Tree(files("out/new"), files("out/old", "other"), files("out/gone", "gone")), bytes.decode)
    assert index.select(["out"]) == Tree(files("out/new"), files("out/old"), files("out/gone"))
    assert not index.has("gone")


def test_the_name_that_items_wrote_finds_each_renamed_file():
    tree = Tree(files("r.item-0", "r.item-1", "s"))
    index = PathIndex(tree, bytes.decode, {"r.item-0": "r", "r.item-1": "r"})
    assert [list(index.select([path]).written) for path in ("r", "r.item-1")] == [
        ["r.item-0", "r.item-1"],
        ["r.item-1"],
    ]


def test_the_later_tree_wins():
    later = {"a": Entry(b"later")}
    assert overlay([Tree(files("a", "b")), Tree(), Tree(later)]).written == files("b") | later
    assert overlay([]).is_empty


NAMES = st.lists(st.text("a0.-é ", min_size=1, max_size=2), min_size=1, max_size=3).map("/".join)


@given(st.lists(NAMES), NAMES.map(normal_path))
def test_the_index_agrees_with_a_scan(names, path):
    names = set(filter(None, map(normal_path, names)))
    selected = PathIndex(Tree(files(*names)), bytes.decode).select([path])
    assert set(selected.written) == {name for name in names if is_at_or_below(name, path)}
