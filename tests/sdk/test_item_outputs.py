"""The download of an array's outputs, from the records that its workers store."""

import base64
import hashlib
import json
from types import SimpleNamespace

import pytest

from orch.common.run_data.transfer import Sender
from orch.core.run_data import manifest as manifests
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.formats.run_data.item_listings import ItemFile
from orch.formats.run_data.listed_blocks import ListedBlocks
from orch.model.errors import BadRequest, DataLost, Forbidden, NotFound
from orch.model.run_data.stored import split_digests
from orch.model.runs.calls import ITEM_WORK, Outcome, item_slot
from orch.model.runs.item_records import Span
from orch.sdk.array import item_outputs
from orch.sdk.client import api
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.stored_files import Wanted, take
from orch.task.items.item_record import Head
from tests.sdk.spaces import packed, texts_below
from tests.support import run_blocks
from tests.support.cases import cases


def register(space, items, outputs=("out",), **fields):
    space.register(Orch=run_blocks.array(items, Outputs=list(outputs), **fields))


def finish(space, indexes, files):
    """The items finish with one manifest. The name of a file starts with its item's index."""
    blob = f"values-{indexes[0]}"
    with space.world.node("run", space.name) as remote, Sender(remote) as sender:
        manifest = manifests.Manifest.plain(packed(sender, files, top=""))
        sender.flush()
    space.client.put(f"/v1/blob/{blob}", manifests.encode(manifest), job="run", namespace=space.name)
    for index in indexes:
        space.report(Outcome(call=index, head=Head(index, 0, listing_bytes=1, listing_place=f"@{blob}.0").encode()))


def finish_with_listing(space, index, rows, content):
    """The item finishes as at feature level 4. A row has a name, a kind, a size, a target and digests."""
    listing = json.dumps([(name, kind, 0o755, 0, *rest) for name, kind, *rest in rows]).encode()
    place, listing_place = ("=" + base64.b64encode(data).decode() for data in (b"log" + content, listing))
    space.report(Outcome(call=index, head=Head(index, 0, 3, 0, place, len(listing), listing_place).encode()))


def interrupt(space, files, slot="0" * 8):
    """A worker ends during its items."""
    with space.world.node("run", space.name) as remote, Sender(remote) as sender:
        entries = packed(sender, files, top="interrupted/")
        sender.flush()
    return space.store(entries=entries, part={"work": ITEM_WORK, "slot": slot})


def sizes_of(space, **settings):
    files = take(space.client, space.key, Wanted(**settings), None).tree.files()
    return {name: entry.size for name, entry in files.items()}


def download(space, directory, **settings):
    warnings = []
    done = take(space.client, space.key, Wanted(**settings), directory, warnings.append)
    assert done.tree.is_empty == (not done.names) and all((directory / name).exists() for name in done.names)
    return texts_below(directory), warnings


def test_only_the_files_that_several_items_wrote_get_new_names(space, tmp_path):
    register(space, 3)
    finish(space, [0, 1], {"0/out/r.txt": "zero", "0/out/own": "own", "1/out/r.txt": "one"})
    finish(space, [2], {"2/out/r.txt": "two", "2/undeclared": "x", "1/out/of-an-earlier-try": "x"})
    files, (note,) = download(space, tmp_path)
    assert files == {"out/r.item-0.txt": "zero", "out/r.item-1.txt": "one", "out/r.item-2.txt": "two", "out/own": "own"}
    assert note.startswith("Several items wrote out/r.txt,")
    sizes = sizes_of(space)
    assert sizes == {name: len(text) for name, text in files.items()}


@cases(
    "fields, settings",
    chosen_by_the_run=({"ItemDirectories": True}, {}),
    chosen_by_the_download=({}, {"item_directories": True}),
)
def test_each_item_can_have_a_directory(space, tmp_path, fields, settings):
    register(space, 2, **fields)
    finish(space, [0, 1], {"0/out/r": "zero", "1/out/r": "one"})
    assert download(space, tmp_path, **settings) == ({"item-0/out/r": "zero", "item-1/out/r": "one"}, [])
    sizes = sizes_of(space, **settings)
    assert sizes == {"item-0/out/r": 4, "item-1/out/r": 3}


def test_an_ordinary_run_has_no_item_directories(space, tmp_path):
    space.register()
    with pytest.raises(BadRequest, match="only to the outputs of an array"):
        download(space, tmp_path, item_directories=True)


def test_a_checkpoint_or_a_generation_of_an_array_is_an_ordinary_download(space, tmp_path):
    register(space, 1)
    finish(space, [0], {"0/out/r": "item"})
    first = space.store({"out/a": "first"})
    space.store({"ckpt/b": "state"})
    assert download(space, tmp_path / "checkpoint", kind="checkpoint")[0] == {"ckpt/b": "state"}
    assert download(space, tmp_path / "generation", generation=first)[0] == {"out/a": "first"}
    assert sizes_of(space, generation=first) == {"out/a": 5}


def test_an_output_that_no_item_wrote_is_named(space, tmp_path):
    register(space, 1, outputs=("out", "model.pt"))
    finish(space, [0], {"0/out/deep/r": "zero"})
    assert download(space, tmp_path)[1] == ["Warning: no item has written the output model.pt"]


def test_an_item_without_an_outcome_gives_the_files_of_its_last_interruption(space, tmp_path):
    register(space, 2)
    first = interrupt(space, {"0/out/a": "partial"}, item_slot(0))
    interrupt(space, {"1/out/b": "earlier", "1/earlier": "x"}, item_slot(1))
    interrupt(space, {"1/out/b": "later", "1/notes": "other"}, item_slot(1))
    finish_with_listing(space, 0, [("out/a", "file", 5, "", hashlib.sha256(b"final").hexdigest())], b"final")
    warning = "Warning: the files of interrupted items are not final: 1"
    assert download(space, tmp_path) == ({"out/a": "final", "out/b": "later"}, [warning])
    assert sizes_of(space, kind="new files") == {"notes": 5}
    assert sizes_of(space, generation=first) == {"out/a": 7}

    def served(**params):
        rows = space.client.get("/v1/tree", namespace=space.name, job="run", **params).data["Items"]
        return [(row.get("Item"), row["Name"], row["Size"]) for row in rows]

    assert served() == [(0, "out/a", 5), (1, "out/b", 5)] and served(item=0) == [(0, "out/a", 5)]
    assert (served(role="changes"), served(generation=first)) == ([(1, "notes", 5)], [(None, "out/a", 7)])
    content = space.client.read("/v1/tree/file", namespace=space.name, job="run", item=1, name="out/b")
    assert b"".join(content) == b"later"


def test_listings_of_feature_level_4_are_downloaded_beside_manifests(space, tmp_path):
    register(space, 2)
    finish(space, [0], {"0/out/a": "zero"})
    rows = [(f"out/{name}", "file", 3, "", hashlib.sha256(name.encode()).hexdigest()) for name in ("one", "two")]
    others = [("out/link", "link", 0, "two", ""), ("out/empty", "directory", 0, "", "")]
    finish_with_listing(space, 1, [*rows, *others], b"onetwo")
    expected = {"out/a": "zero", "out/one": "one", "out/two": "two", "out/link": "two"}
    for _ in range(2):  # the second download finds equal files, and so keeps no copies
        assert download(space, tmp_path) == (expected, [])
    assert (tmp_path / "out/link").is_symlink() and (tmp_path / "out/empty").is_dir()


@cases(
    "row, error",
    no_digest=(("out/a", "file", 1, "", ""), DataLost),
    a_malformed_digest=(("out/a", "file", 1, "", "xyz"), DataLost),
    a_path_that_leaves=(("out/../../a", "directory", 0, "", ""), BadRequest),
)
def test_a_damaged_listing_writes_nothing(space, tmp_path, row, error):
    register(space, 1)
    finish_with_listing(space, 0, [row], b"a")
    with pytest.raises(error, match=r"is damaged|invalid path"):
        download(space, tmp_path / "target")
    assert list(tmp_path.iterdir()) == []


def test_a_large_listed_file_is_read_in_blocks_and_keeps_its_mode_and_time():
    digests = [bytes([number]) * 32 for number in (1, 2)]
    blocks = ListedBlocks(SimpleNamespace(read=lambda span: [repr(tuple(span)).encode()]))
    row = ItemFile("out/model", "file", 0o700, 9, CHUNK_BYTES + 5, "", b"".join(digests).hex())
    entry = blocks.add(row, Span("blob.0", 3, row.size))
    assert (entry.mode, entry.mtime_ns, list(split_digests(entry.chunks))) == (0o700, 9, digests)
    spans = [("blob.0", 3, CHUNK_BYTES), ("blob.0", 3 + CHUNK_BYTES, 5)]
    assert [blocks.get(digest).decode() for digest in digests] == list(map(repr, spans))


def test_a_listed_file_goes_to_its_items_directory(space, tmp_path):
    register(space, 1)
    finish_with_listing(space, 0, [("out/a", "file", 1, "", hashlib.sha256(b"a").hexdigest())], b"a")
    assert download(space, tmp_path, item_directories=True) == ({"item-0/out/a": "a"}, [])


def test_the_interrupted_items_of_all_workers_are_downloaded(space, tmp_path):
    register(space, 2)
    interrupt(space, {"0/out/a": "zero"})
    interrupt(space, {"1/out/b": "one"}, slot="1" * 8)
    assert download(space, tmp_path)[0] == {"out/a": "zero", "out/b": "one"}


def test_a_download_continues_without_a_generation_that_a_running_item_has_replaced(space, tmp_path, monkeypatch):
    def replaced(*_):
        raise NotFound("no such chunk")

    register(space, 2)
    finish(space, [0], {"0/out/a": "final"})
    interrupt(space, {"1/out/b": "partial"})
    monkeypatch.setattr(item_outputs, "read_generation", replaced)
    assert download(space, tmp_path) == ({"out/a": "final"}, [])


def test_a_token_that_cannot_read_the_job_gets_an_ordinary_download(space, tmp_path, monkeypatch):
    def deny(_):
        raise Forbidden("denied")

    space.register()
    space.store({"out/a": "a"})
    monkeypatch.setattr(api, "get_job", lambda *_, **__: SimpleNamespace(send=deny))
    assert download(space, tmp_path)[0] == {"out/a": "a"}


def test_the_checkpoint_of_an_array_is_listed_without_the_items_outputs(space):
    register(space, 1)
    space.store({"ckpt/b": "state"})
    assert sizes_of(space, kind="checkpoint") == {"ckpt/b": 5}


def test_a_long_log_of_an_item_is_read_from_its_blob(space):
    register(space, 1)
    space.client.put("/v1/blob/values-0", b"." * 100_000 + b"outerr", job="run", namespace=space.name)
    space.report(Outcome(call=0, head=Head(0, 0, 3, 3, "values-0.100000").encode()))
    (item,) = JobHandle(space.client, "run", space.name).items()
    assert (item.log(), item.log(stderr=True)) == ("out", "err")


@cases(
    "settings, names",
    a_path_that_several_items_wrote=({"paths": ["out/r"]}, ["out/r.item-0", "out/r.item-1"]),
    the_file_of_one_item=({"paths": ["out/r.item-1", "out/own"]}, ["out/own", "out/r.item-1"]),
    a_path_in_each_directory=({"paths": ["out/r"], "item_directories": True}, ["item-0/out/r", "item-1/out/r"]),
    the_directory_of_one_item=({"paths": ["item-1"], "item_directories": True}, ["item-1/out/own", "item-1/out/r"]),
)
def test_paths_choose_among_the_files_of_items(space, tmp_path, settings, names):
    register(space, 2)
    finish(space, [0, 1], {"0/out/r": "zero", "1/out/r": "one", "1/out/own": "own"})
    assert sorted(download(space, tmp_path, **settings)[0]) == names
