"""The large data that an executor's calls share is held and sent once, and each call gets the data of its `submit`."""

import pickle
import random

import numpy as np
import pytest

import orch
from orch.model.run_data.names import ARGUMENTS_PREFIX, PART_BYTES
from orch.sdk.kept_worker import submissions
from orch.sdk.launch.functions.argument_parts import MAX_BUFFERS, KnownParts, PartWriter
from tests.support.wait import wait_until

MIB = 1 << 20


def cut(value, known):
    file = PartWriter(known)
    pickle.dump(value, file, protocol=5)
    return file.arguments(b"")


@pytest.mark.parametrize("seed", range(5))
def test_the_parts_are_the_pickle(seed):
    rng = random.Random(seed)
    sizes = [rng.choice((3, 70_000, MIB // 4, PART_BYTES, PART_BYTES + 1)) for _ in range(5)]
    value = [rng.choice((bytes, bytearray, np.zeros))(size // 2 * 2) for size in sizes], list(range(seed * 300_000))
    parts = [part.data for part in cut((value, bytes(MIB)), KnownParts()).parts]
    assert b"".join(parts) == pickle.dumps((value, bytes(MIB)), protocol=5)
    assert max(map(len, parts)) <= PART_BYTES


def test_an_array_anywhere_and_texts_at_the_same_place_are_held_once():
    known, array, texts = KnownParts(), np.arange(MIB), [f"text {number}" for number in range(500_000)]
    calls = [cut(("x" * number, array), known) for number in range(3)] + [cut((texts, n), known) for n in range(3)]
    shared = {part for call in calls for part in call.parts if part.digest}
    assert sum(len(part.data) for part in shared) == array.nbytes + PART_BYTES


def test_many_buffers_give_few_parts():
    buffers = [bytes(MIB // 4) + bytes([number]) for number in range(200)]
    assert len(cut(buffers, KnownParts()).parts) < 2 * MAX_BUFFERS + 16


@pytest.mark.slow
def test_shared_data_is_sent_once_and_freed_and_a_change_reaches_the_next_call(running, cache, monkeypatch):
    sent, put = [], submissions.put_blobs
    monkeypatch.setattr(submissions, "put_blobs", lambda *args: sent.extend(map(len, args[1].values())) or put(*args))
    table = np.random.default_rng(0).random(MIB)
    with orch.Executor(2, cluster=running.cluster, cpu=100, memory="300MiB") as executor:
        assert list(executor.map(np.take, [table] * 20, range(20))) == list(table[:20])
        assert sum(sent) < 2.1 * table.nbytes
        before = executor.submit(np.take, table, 0)
        first, table[0] = table[0], 7
        assert (before.result(), executor.submit(np.take, table, 0).result()) == (first, 7)
        job = before.handle()

        def arguments():
            return [blob for blob in job.client.get("/v1/blobs", job=job.id).data if ARGUMENTS_PREFIX in str(blob)]

        wait_until(lambda: not arguments())
    running.cluster.job(job.id).wait("complete", timeout=60)  # or the cluster's stop would wait for the worker
