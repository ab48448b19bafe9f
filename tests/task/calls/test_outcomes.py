"""Where the values, logs and outputs of outcomes are stored, and that a rejection fails the calls that it concerns."""

import os
import sys
from base64 import b64decode
from pathlib import Path

import pytest

from orch.model.runs.item_records import decode_head
from orch.task.calls import heads, outcomes
from orch.task.items import item_outcomes
from orch.task.items.item_outcomes import BLOB_BYTES, INLINE_BYTES, ItemOutcomes, Part
from orch.task.items.item_record import Head
from orch.task.items.spool import Spool
from orch.task.node_api import Rejected

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX")


class Store:
    """Rejects each blob and each manifest of at least `limit` bytes."""

    def __init__(self):
        self.limit = 1 << 40
        self.blobs = {}
        self.manifests = {}
        self.items = ItemOutcomes(Spool("spool", self.store_spool))

    def store(self, values):
        content = b"".join(values)
        if len(content) >= self.limit:
            raise Rejected("over the quota")
        name = f"blob{len(self.blobs)}"
        self.blobs[name] = content
        return name

    def store_spool(self):
        files = {path.relative_to("spool").as_posix(): path for path in Path("spool").rglob("*") if path.is_file()}
        if sum(path.stat().st_size for path in files.values()) >= self.limit:
            raise Rejected("over the quota")
        name = f"manifest{len(self.manifests)}"
        self.manifests[name] = sorted(files)
        return name

    def add_item(self, *, log=0, output=None, error=""):
        """The item's log and its output `out/a` have these sizes."""
        call = self.items.count
        Path("log").write_bytes(bytes([call % 256]) * log)
        written = {}
        if output is not None:
            Path("out").mkdir(exist_ok=True)
            Path("out/a").write_bytes(b"o" * output)
            written = {name: os.lstat(name) for name in ("out/a", "out")}
        head = Head(call + 10, 3 if error else 0, log, error=error)
        self.items.add(call, head, [Part("log", log)] if log else [], written)

    def report(self):
        rows = self.items.report()
        reported = [decode_head(b64decode(row["Head"])) for row in rows]
        assert [row["IsError"] for row in rows] == [bool(head.error) for head in reported]
        return reported

    def read(self, span):
        if span.inline() is not None:
            return span.inline()
        name, offset = span.in_blob()
        return self.blobs[name][offset : offset + span.size]

    def value_blob(self, name):
        name, *bounds = name.split(".")
        return self.blobs[name][slice(*map(int, bounds)) if bounds else slice(None)]


@pytest.fixture
def store(tmp_path, monkeypatch):
    made = Store()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(outcomes, "store_blocks", lambda size, blocks: made.store(blocks()))
    monkeypatch.setattr(item_outcomes, "store", made.store)
    monkeypatch.setattr(item_outcomes, "store_blocks", lambda size, blocks: made.store(blocks()))
    return made


@pytest.mark.parametrize(
    ("sizes", "blobs", "is_full"),
    [
        ([0, INLINE_BYTES], 0, False),
        ([INLINE_BYTES + 1, 5, 50_000], 1, False),
        ([50_000, BLOB_BYTES], 2, False),
        ([BLOB_BYTES // 2] * 2, 1, True),
        ([INLINE_BYTES] * 400, 0, True),
    ],
)
def test_a_logs_size_decides_its_place(store, sizes, blobs, is_full):
    for size in sizes:
        store.add_item(log=size)
    assert store.items.is_full == is_full
    logs = [store.read(head.stdout) for head in store.report()]
    assert logs == [bytes([call % 256]) * size for call, size in enumerate(sizes)]
    assert store.report() == store.report() and len(store.blobs) == blobs


@pytest.mark.parametrize(
    ("items", "limit", "failed"),
    [
        pytest.param([{"output": 9}, {"log": 1}, {"output": 9}], 10, [0, 2], id="a shared manifest"),
        pytest.param([{"output": 9}, {"output": BLOB_BYTES}], 10, [1], id="large outputs fail alone"),
        pytest.param([{"log": 5000}, {"log": 1}, {"log": 5000}], 6000, [0, 2], id="a shared blob"),
        pytest.param([{"log": 5000}, {"log": BLOB_BYTES}], 6000, [1], id="a large log fails alone"),
        pytest.param([{"log": 5000, "output": 1}], 10, [0], id="the outputs are stored, and the log is not"),
        pytest.param([{"log": 5000, "output": 7000}], 6000, [0], id="the log would fit, and the outputs do not"),
        pytest.param([{"output": 9}, {"log": 5000}], 1 << 40, [], id="nothing is rejected"),
    ],
)
def test_an_item_fails_if_its_log_or_its_outputs_are_rejected(store, items, limit, failed):
    store.limit = limit
    for item in items:
        store.add_item(**item)
    reported = store.report()
    assert [call for call, head in enumerate(reported) if head.error] == failed
    for call in failed:
        error = "the item's log and outputs cannot be stored: over the quota"
        assert reported[call] == (call + 10, 0, 0, 0, "=", 0, "=", error)
    assert not Path("spool").exists()


def test_a_rejection_keeps_the_items_own_error(store):
    store.limit = 0
    store.add_item(output=1, error="exit code 3")
    (head,) = store.report()
    assert (head.exit_code, head.error.partition("\n")[0]) == (3, "exit code 3")


def test_the_outputs_of_a_report_share_a_manifest_and_leave_the_working_directory(store):
    store.add_item(output=1)
    assert not Path("out/a").exists()
    store.add_item()
    store.add_item(output=BLOB_BYTES - 1)
    assert store.items.is_full
    assert [(head.manifest, head.listing_bytes) for head in store.report()] == [
        ("manifest0", 1),
        ("", 0),
        ("manifest0", 1),
    ]
    assert store.manifests == {"manifest0": ["10/out/a", "12/out/a"]}


def test_the_outputs_of_an_item_whose_log_is_rejected_at_once_are_not_stored(store):
    store.limit = 10
    store.add_item(log=BLOB_BYTES, output=1)
    store.add_item(output=1)
    assert [head.manifest for head in store.report()] == ["", "manifest0"]
    assert store.manifests == {"manifest0": ["11/out/a"]}


@pytest.mark.parametrize(("path", "cause"), [("short", "became shorter"), ("missing", "cannot read missing")])
def test_an_item_fails_if_its_log_cannot_be_read(store, path, cause):
    Path("short").write_text("a")
    store.items.add(0, Head(0, 0, 2), [Part(path, 2)], {})
    assert cause in store.report()[0].error


def test_a_pipe_among_the_outputs_is_left_out(store):
    Path("out").mkdir()
    os.mkfifo("out/pipe")
    store.items.add(0, Head(0, 0), [], {name: os.lstat(name) for name in ("out", "out/pipe")})
    assert Path("out/pipe").exists() and not store.report()[0].error


@pytest.mark.parametrize(
    ("sizes", "is_error", "limit", "blobs", "failed"),
    [
        ([outcomes.INLINE_VALUE_BYTES], False, 0, 0, []),
        ([outcomes.INLINE_ERROR_BYTES], True, 0, 0, [0]),
        ([5000, 1, 6000], False, 1 << 40, 1, []),
        ([5000, 1, 6000], False, 7000, 0, [0, 2]),
        ([5000, outcomes.BLOB_BYTES], False, 7000, 1, [1]),
        ([5000, 2 * outcomes.BLOB_BYTES + 1], False, 1 << 40, 2, []),
    ],
)
def test_a_call_fails_if_its_value_is_rejected(store, sizes, is_error, limit, blobs, failed):
    store.limit = limit
    unreported = outcomes.Outcomes()
    for call, size in enumerate(sizes):
        unreported.add(call, bytes([call]) * size, is_error=is_error)
    assert unreported.is_full == (max(sizes) >= outcomes.BLOB_BYTES)
    rows = sorted(unreported.report(), key=lambda row: row["Call"])
    assert ([row["Call"] for row in rows if row["IsError"]], len(store.blobs)) == (failed, blobs)
    for row, size in zip(rows, sizes, strict=True):
        data = heads.join(b64decode(row["Head"]), lambda name: [store.value_blob(name)])
        is_rejected = row["IsError"] and not is_error
        assert b"cannot be stored" in data if is_rejected else data == bytes([row["Call"]]) * size


def test_a_log_of_several_blocks_is_stored_up_to_its_size(store, monkeypatch):
    monkeypatch.setattr(item_outcomes, "BLOCK_BYTES", 4)
    Path("log").write_text("0123456789")
    store.items.add(0, Head(0, 0, 6, 2), [Part("log", 6), Part("log", 2)], {})
    (head,) = store.report()
    assert (store.read(head.stdout), store.read(head.stderr)) == (b"012345", b"01")


def test_errors_fill_a_report(store):
    store.add_item(error="e" * outcomes.REPORT_BYTES)
    assert store.items.is_full


def test_a_link_among_the_outputs_is_not_followed(store):
    Path("link").symlink_to("missing")
    store.items.add(0, Head(0, 0), [], {"link": os.lstat("link")})
    assert Path("spool/0/link").is_symlink()
    (head,) = store.report()
    assert not head.error


def test_an_empty_directory_is_an_output(store):
    Path("out").mkdir()
    store.items.add(0, Head(0, 0), [], {"out": os.lstat("out")})
    assert Path("spool/0/out").is_dir()


def test_an_output_that_cannot_be_opened_fails_only_its_item(store):
    Path("closed").touch()
    written = {"closed": os.lstat("closed")}
    Path("closed").unlink()
    Path("closed").symlink_to("closed")  # root could read a file of any mode
    store.items.add(0, Head(0, 0), [], written)
    store.add_item(output=1)
    assert [bool(head.error) for head in store.report()] == [True, False]


def test_a_pipe_as_the_only_output_needs_no_manifest(store):
    os.mkfifo("out")
    store.items.add(0, Head(0, 0), [], {"out": os.lstat("out")})
    assert ([head.error for head in store.report()], store.manifests) == ([""], {})
