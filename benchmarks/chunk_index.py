"""The cost of the store's index at a platform's size, with synthetic chunks in a mock of S3.

    python -m benchmarks.chunk_index [--gigabytes 100000] [--generation-gigabytes 1000] [--migration-gigabytes 2000]

records     `orch dev` restores a snapshot with a generation of 64 ranks for each terabyte, and builds its SQLite file.
            Then it does three rounds of upkeep, saves a snapshot, takes an upload of 32 GiB, and purges a job.
            A pause is the response time of a request that is sent every 10 ms.
migration   `orch dev` restores a row for each chunk, as level 4 has, and folds the rows while a client reserves chunks.
            Half of the bytes are a generation of 64 ranks, and half are one upload that two runs share.
generation  64 ranks have resumed from a save, so each rank lists all of its files. A log grows on one rank, and then on
            all ranks. Counts the messages to the servers, apart from a cut's barriers, and the requests to the bucket.
"""

from __future__ import annotations

import io
import multiprocessing
import os
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from http.server import ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import msgspec
import psutil

from benchmarks.clusters import orch_dev, poll
from benchmarks.support import add_only, argument_parser, job, progress, report, seconds_of
from orch.common.run_data.bucket import Bucket
from orch.common.run_data.increments import Increments
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender
from orch.core.run_data import folds, index_objects
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, Manifest, chunks_of
from orch.core.run_data.protocol import batches
from orch.core.state.snapshots.backup import unpack_snapshot
from orch.core.state.snapshots.pieces import Piece, read_pieces
from orch.model.encoding.codec import pack
from orch.model.run_data import segments, spans, stored
from orch.model.run_data.segments import INDEX_SPACE, MAX_MEMBERS, STRIDE, Cohort, Segment, Use
from orch.model.run_data.stored import Chunk, DataRecord, Part, split_digests
from orch.sdk.client.run_data import open_remote
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.retries import patiently
from orch.server.api.backup import pack_parts
from orch.server.run_data.store import ROUND_SECONDS
from tests.support import bucket as loopback
from tests.support.store_world import StoreCluster, world_of

RANKS: Final = 64
MIB: Final = 1 << 20

Phase = Callable[[str], AbstractContextManager[None]]


class SyntheticBucket(loopback.Bucket):
    """Says that every object exists, and counts the requests."""

    def respond(self) -> None:
        self.server.requests[self.command] += 1
        if self.command == "HEAD":
            self.reply(200, b"chunk")
        elif "list-type" in self.path:
            self.reply(200, b"<ListBucketResult></ListBucketResult>")
        else:
            super().respond()

    disable_nagle_algorithm = True
    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = respond


@contextmanager
def synthetic_bucket() -> Iterator[Any]:
    server: Any
    with ThreadingHTTPServer(("127.0.0.1", 0), SyntheticBucket) as server:
        server.objects, server.logins, server.is_denied, server.requests = {}, set(), False, Counter()
        server.options = {"run_data.url": "s3://ml/prod", "run_data.endpoint": f"http://127.0.0.1:{server.server_port}"}
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def synthetic_file(remote: Remote, name: str, count: int) -> Entry:
    """A file whose chunks are reserved as a sender reserves them, and are never sent."""
    entry = Entry(name.encode(), size=count * CHUNK_BYTES, chunks=os.urandom(count * stored.DIGEST_BYTES))
    for batch in batches(split_digests(entry.chunks), 256):
        remote.reserve([(digest, CHUNK_BYTES) for digest in batch], 0)
    return entry


# --- the records of a large store ------------------------------------------------------------------------------------


def add_segment(space: str, count: int, objects: dict[str, bytes], rows: dict[str, list[Any]]) -> tuple[int, int]:
    """Returns the span of the new members."""
    segment_id = int.from_bytes(os.urandom(6)) + 1
    digests = split_digests(os.urandom(count * stored.DIGEST_BYTES))
    content = index_objects.encode(
        segment_id, (Chunk(space="", digest=one, size=0, incarnation="0") for one in digests)
    )
    used: dict[str, Any] = {"references": 1, "live_references": 1}
    row = Chunk(
        space=INDEX_SPACE, digest=digest_of(content), size=len(content), incarnation="0", is_in_bucket=True, **used
    )
    objects[f"prod/{row.name}"] = content
    rows[stored.CHUNKS].append(row)
    cohort = Cohort(use=Use(**used), bits=((1 << count) - 1).to_bytes(MAX_MEMBERS // 8), size=count * CHUNK_BYTES)
    sizes = segments.pack_sizes([CHUNK_BYTES] * count)
    rows[segments.SEGMENTS].append(
        Segment(id=segment_id, space=space, digest=row.digest, packed_sizes=sizes, is_in_bucket=True, cohorts=(cohort,))
    )
    return segment_id * STRIDE, count


def grown_snapshot(client: Client, gigabytes: int, objects: dict[str, bytes]) -> bytes:
    """The cluster's snapshot, with the rows that commits of so many bytes leave."""
    for number in range(-(-gigabytes // 1000)):
        client.register_job(job(f"run-{number}", kind="batch", Datacenters=["nowhere"]))
    parts = list(unpack_snapshot(io.BytesIO(b"".join(client.read("/v1/operator/snapshot")))).parts)
    head, tables = read_pieces(parts)
    space = f"{tables['namespaces'][0].create_index}-default"
    jobs = client.get("/v1/jobs").data
    count = -(-gigabytes * 10**9 // (CHUNK_BYTES * RANKS * len(jobs)))
    total = count * CHUNK_BYTES * RANKS * len(jobs)
    rows: dict[str, list[Any]] = {stored.CHUNKS: [], stored.RECORDS: [], segments.SEGMENTS: []}
    rows[stored.USAGE] = [stored.DataUsage(namespace="default", total=total, live=total)]
    rows[segments.LAYOUTS] = [segments.Layout(space=space, index=head.index)]
    for number, owner in enumerate(jobs):
        progress(f"making the records of job {number + 1} of {len(jobs)}")
        place = {"namespace": "default", "job_id": owner["ID"], "job_index": owner["CreateIndex"], "space": space}
        for part in (Part(number=1, rank=rank, ranks=RANKS) for rank in range(RANKS)):
            added = [add_segment(space, len(some), objects, rows) for some in batches(range(count), MAX_MEMBERS)]
            content = stored.Content(size=count * stored.DIGEST_BYTES, chunks=os.urandom(stored.DIGEST_BYTES))
            folded = {"content": content, "spans": spans.pack_spans(added), "fingerprint": os.urandom(32)}
            rows[stored.RECORDS].append(DataRecord(name=part.name, kind="generation", part=part, **folded, **place))
    return snapshot_with(parts, rows, head.index)


def snapshot_with(parts: list[bytes], rows: dict[str, list[Any]], index: int) -> bytes:
    added = [pack(Piece(name, msgspec.Raw(pack(some)))) for name in rows for some in batches(rows[name])]
    with pack_parts([*parts, *added], index=index, term=1).file as file:
        return file.read()


def probe(address: str, pid: int, flag: Path) -> tuple[float, int]:
    """The longest pause and the greatest RSS while the flag exists."""
    client, process = Client(address), psutil.Process(pid)
    client.get("/v1/status/leader")
    flag.touch()
    longest, memory = 0.0, 0
    while flag.exists():
        longest = max(longest, seconds_of(lambda: client.get("/v1/status/leader")))
        memory = max(memory, process.memory_info().rss)
        time.sleep(0.01)
    return longest, memory


@contextmanager
def probed_server(gigabytes: int, directory: Path) -> Iterator[tuple[Client, Any, Phase]]:
    """A client, the bucket, and a context manager that reports the pauses and the memory of a named phase."""
    with (
        synthetic_bucket() as bucket,
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as prober,
        orch_dev(
            f"-data-dir={directory}/data", *(f"-server-option={'='.join(one)}" for one in bucket.options.items())
        ) as dev,
    ):
        client = dev.client
        server = next(one for one in dev.process.children(recursive=True) if "OrchServer" in one.name())
        client.put("/v1/operator/run-data/take-over")
        empty = server.memory_info().rss

        @contextmanager
        def phase(name: str) -> Iterator[None]:
            progress(name)
            probing = prober.submit(probe, client.url.geturl(), server.pid, directory / name)
            poll((directory / name).exists, "the probe")
            began = time.monotonic()
            try:
                yield
            finally:
                (directory / name).unlink()
            pause, memory = probing.result()
            config = {"gigabytes": gigabytes, "seconds": round(time.monotonic() - began)}
            report(f"index.{name}.longest_pause", pause * 1e3, "ms", **config)
            report(f"index.{name}.memory_growth", (memory - empty) / MIB, "MiB", **config)

        yield client, bucket, phase


def measure_records(gigabytes: int, directory: Path) -> None:
    with probed_server(gigabytes, directory) as (client, bucket, phase):
        snapshot = grown_snapshot(client, gigabytes, bucket.objects)
        report("index.snapshot", len(snapshot) / MIB, "MiB", gigabytes=gigabytes)
        with phase("restore"):
            client.request("PUT", "/v1/operator/snapshot", snapshot, {})
        with phase("load"), open_remote(client, ("default", "new"), lambda step: step()) as remote:
            poll(lambda: remote.reserve([(bytes(32), 0)], 0), "the index", timeout=3600)
        with phase("work"), open_remote(client, ("default", "new"), patiently) as remote, Sender(remote) as sender:
            manifest = Manifest.plain([synthetic_file(remote, "weights", 4096)])
            remote.commit(sender.finish(manifest, "input", stored.INPUT_NAME))
            client.delete("/v1/job/run-0", purge=True)
            b"".join(client.read("/v1/operator/snapshot"))
            time.sleep(3 * ROUND_SECONDS)
        health = client.get("/v1/run-data/health").data
        assert not health["LossCount"] and not health["Servers"][0]["Error"], health
        size = sum(path.stat().st_size for path in directory.rglob("index.sqlite*"))
        report("index.file", size / MIB, "MiB", gigabytes=gigabytes)


# --- the migration from level 4 --------------------------------------------------------------------------------------


def unfolded_snapshot(client: Client, count: int) -> bytes:
    """The cluster's snapshot, with so many rows for a generation, and as many for an upload."""
    for number in range(2):
        client.register_job(job(f"run-{number}", kind="batch", Datacenters=["nowhere"]))
    parts = list(unpack_snapshot(io.BytesIO(b"".join(client.read("/v1/operator/snapshot")))).parts)
    head, tables = read_pieces(parts)
    space = f"{tables['namespaces'][0].create_index}-default"
    places = [
        {"namespace": "default", "job_id": owner["ID"], "job_index": owner["CreateIndex"], "space": space}
        for owner in client.get("/v1/jobs").data
    ]
    upload = os.urandom(count * stored.DIGEST_BYTES)
    records = [DataRecord(name=stored.INPUT_NAME, kind="input", needs=upload, **place) for place in places]
    for part in (Part(number=1, rank=rank, ranks=RANKS) for rank in range(RANKS)):
        needs = os.urandom(count // RANKS * stored.DIGEST_BYTES)
        records.append(DataRecord(name=part.name, kind="generation", part=part, needs=needs, **places[0]))
    common: dict[str, Any] = {"space": space, "size": CHUNK_BYTES, "incarnation": "0", "is_in_bucket": True}
    uses = Counter(digest for record in records for digest in record.digests)
    chunks = [Chunk(digest=digest, references=users, live_references=users, **common) for digest, users in uses.items()]
    usage = stored.DataUsage(namespace="default", total=len(chunks) * CHUNK_BYTES, live=len(chunks) * CHUNK_BYTES)
    return snapshot_with(parts, {stored.CHUNKS: chunks, stored.RECORDS: records, stored.USAGE: [usage]}, head.index)


def measure_migration(gigabytes: int, directory: Path) -> None:
    count = -(-gigabytes * 10**9 // (2 * CHUNK_BYTES * RANKS)) * RANKS
    with probed_server(gigabytes, directory) as (client, bucket, phase):

        def folded() -> int:
            sizes = (len(content) for name, content in bucket.objects.copy().items() if INDEX_SPACE in name)
            return sum(sizes) // index_objects.ENTRY_BYTES

        client.request("PUT", "/v1/operator/snapshot", unfolded_snapshot(client, count), {})
        waits: list[float] = []
        with phase("migration"), open_remote(client, ("default", "new"), patiently) as remote:

            def reserve() -> bool:
                waits.append(seconds_of(lambda: synthetic_file(remote, "weights", 4)))
                return 2 * count - folded() < folds.MIN_ROWS

            poll(reserve, "the migration", interval=0.2, timeout=3600)
        report("index.migration.longest_reservation", max(waits) * 1e3, "ms", rows=2 * count, reservations=len(waits))


# --- the requests of a generation ------------------------------------------------------------------------------------


def store_part(world: StoreCluster, increments: Increments, files: list[Entry], log: bytes, part: Part) -> int:
    """Store unchanged files and a log, as a node's `Uploader` does. Returns the number of messages."""
    messages = []

    def control(method: Any, request: Any) -> Any:
        messages.append(method.name)
        return world.do(world.parts.server.run_data.ask(method, request))

    progress(f"generation {part.number}, rank {part.rank}")
    with Remote(control, ("default", "run"), is_node=True) as remote, Sender(remote) as sender:
        assert not increments.keep(remote, sender, chunks_of(files))
        logs = [Entry(b"log", size=len(log), chunks=sender.add(log))] if log else []
        remote.commit(increments.folded(sender.finish(Manifest.plain((*files, *logs)), "generation", part.name, part)))
    return len(messages)


def measure_generation(gigabytes: int, directory: Path) -> None:
    count = -(-gigabytes * 10**9 // (CHUNK_BYTES * RANKS))
    with (
        patch("orch.server.run_data.store.ROUND_SECONDS", 86_400),
        synthetic_bucket() as bucket,
        world_of(directory, options=bucket.options) as world,
    ):
        world.register()
        files = []
        with patch.object(Bucket, "has", lambda *_: True), world.node() as remote:  # the save is not counted
            for part in (Part(attempt=1, number=1, rank=rank, ranks=RANKS) for rank in range(RANKS)):
                progress(f"the save of rank {part.rank}")
                files.append(synthetic_file(remote, f"shard-{part.rank}", count))
                with Sender(remote) as sender:
                    remote.commit(sender.finish(Manifest.plain([files[-1]]), "generation", part.name, part))
        ranks = [Increments(rank) for rank in range(RANKS)]
        for number, (case, logs) in enumerate((("", 1), ("one_log", 1), ("all_logs", RANKS)), 2):
            bucket.requests.clear()
            messages = 0
            for rank, increments in enumerate(ranks):
                part = Part(attempt=2, number=number, rank=rank, ranks=RANKS)
                messages += store_part(world, increments, files, os.urandom(100) if rank < logs else b"", part)
            if not case:  # after a resume, a rank first reads manifests to learn the addresses of its chunks
                continue
            config = {"gigabytes": gigabytes, "ranks": RANKS}
            report(f"generation.{case}.messages", messages / RANKS, "a rank", **config)
            report(f"generation.{case}.bucket", bucket.requests.total() / RANKS, "a rank", **config, **bucket.requests)


def main() -> None:
    parser = argument_parser(__doc__, gigabytes=100_000, generation_gigabytes=1000, migration_gigabytes=2000)
    add_only(parser, ("records", "migration", "generation"))
    wanted = parser.parse_args()
    for name, measure, gigabytes in (
        ("records", measure_records, wanted.gigabytes),
        ("migration", measure_migration, wanted.migration_gigabytes),
        ("generation", measure_generation, wanted.generation_gigabytes),
    ):
        if name in wanted.only:
            with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as directory:
                measure(gigabytes, Path(directory))


if __name__ == "__main__":
    main()
