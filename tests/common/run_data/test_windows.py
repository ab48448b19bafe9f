"""How much an upload or a download has in flight, and where packs end."""

import hashlib
import io
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from orch.common.run_data import packing, transfer
from orch.common.run_data.packing import Packer
from orch.common.run_data.transfer import Sender, read_content
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry
from orch.core.run_data.protocol import WINDOW
from orch.model.errors import BadRequest
from orch.model.run_data.stored import Content
from tests.support.memory_store import Memory
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


@pytest.mark.parametrize(
    ("sizes", "batches"), [((4, 6, 9, 2, 1), [2, 2, 1]), ((1, 2, 3, 4), [3, 1]), ((9, 1, 10, 2), [2, 1, 1])]
)
def test_a_reservation_ends_at_its_bytes_or_its_count(monkeypatch, sizes, batches):
    monkeypatch.setattr(transfer, "BATCH_BYTES", 10)
    monkeypatch.setattr(transfer, "MAX_BATCH", 3)
    store = Memory()
    reservations = calls_of(monkeypatch, store, "reserve")
    with Sender(store) as sender:
        for size in sizes:
            sender.add(bytes(size))
        sender.flush()
    assert [len(batch) for batch, _ in reservations] == batches


def test_a_kept_chunk_is_not_announced_again_and_a_missing_chunk_is_sent(monkeypatch):
    kept, missing = digests = [digest_of(b"kept"), digest_of(b"missing")]
    store = Memory({kept: b"kept"})
    reservations = calls_of(monkeypatch, store, "reserve")
    with Sender(store) as sender:
        sender.keep(digests)
        assert [sender.add(b"kept"), sender.add(b"missing")] == digests
        sender.flush()
    assert reservations == [([(kept, 0), (missing, 0)], 0), ([(missing, 7)], 0)]


def test_an_upload_keeps_its_threads_busy_and_an_abandoned_upload_sends_no_more(monkeypatch):
    monkeypatch.setattr(transfer, "MAX_BATCH", 1)
    store, released, threads = Memory(), threading.Event(), []
    store.put = lambda *_: threads.append(threading.current_thread()) or released.wait()
    try:
        with Sender(store) as sender:
            for size in range(transfer.THREADS + 1):
                sender.add(bytes(size + 1))
            wait_until(lambda: len(threads) == transfer.THREADS)
    finally:
        released.set()
    for thread in threads:
        thread.join()
    assert len(threads) == transfer.THREADS


@pytest.mark.parametrize("window", [None, 1, WINDOW])
def test_a_download_reads_ahead_by_the_window_of_its_source(monkeypatch, window):
    store = Memory({bytes([number]): b"1" for number in range(2 * WINDOW)})
    store.prepare = lambda _: window and (lambda: window)
    monkeypatch.setattr(transfer, "ThreadPoolExecutor", type("Pool", (ThreadPoolExecutor,), {}))
    requests = calls_of(monkeypatch, transfer.ThreadPoolExecutor, "submit")
    with closing(transfer.fetch(store, list(store))) as contents:
        assert (next(contents), len(requests)) == (b"1", 1 + (window or transfer.THREADS))


def test_content_may_not_exceed_its_size_by_a_single_byte():
    with pytest.raises(BadRequest):
        list(read_content(Memory({bytes(32): b"123"}), Content(size=5, chunks=bytes(64))))


def test_the_paths_end_packs_between_the_least_and_about_the_mean_size(monkeypatch):
    monkeypatch.setattr(packing, "MIN_PACK_BYTES", 8)
    monkeypatch.setattr(packing, "MEAN_PACK_BYTES", 32)
    store = Memory()
    with Sender(store) as sender:
        packer = Packer(sender)
        for name in (b"%04d" % number for number in range(400)):
            packer.add_file(Entry(hashlib.sha256(name).digest(), size=4), io.BytesIO(name).read)
        sender.flush()
    assert min(map(len, store.values())) == 8 and 30 < len(store) < 60
