"""A generation holds a checkpoint and outputs. History can evict the checkpoint alone, so small outputs stay."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from orch.common.run_data.transfer import Sender, read_generation
from orch.core.run_data import protocol
from orch.core.run_data.manifest import Manifest, chunks_of
from orch.core.state.run_data import stored
from orch.model.jobs.job_history import HistoryKey
from orch.model.run_data.stored import DataRecord, DataSweep, Generation, Part, split_digests
from orch.server.history.backend import Backend
from orch.server.run_data.contents import BlockingChunks


async def checkpoint_bytes(backend: Backend, key: HistoryKey) -> int:
    """The size of the chunks of the job's newest generations that the outputs do not need. Raises: OrchError."""
    generations = stored.newest_generations(backend.state(), key)
    space = stored.space_of(backend.state(), key[0])
    store = backend.run_data.contents.blocking(space)
    records, sizes = await backend.run_data.index.unfold([record for ranks in generations for record in ranks])

    def unneeded() -> set[bytes]:
        digests = {digest for record in records for digest in split_digests(record.needs)}
        return digests.difference(
            *(chunks_of(_outputs(store, generation).stored_entries) for generation in generations)
        )

    return sum(map(sizes.__getitem__, await asyncio.to_thread(unneeded)))


async def drop_checkpoints(backend: Backend, key: HistoryKey) -> None:
    """Replace a collected job's generations with generations that have only the outputs. Raises: OrchError."""
    state = backend.state()
    generations = stored.newest_generations(state, key)
    replaced = tuple(record.key for record in state.data_records(key) if record.kind == "generation")
    store = backend.run_data.contents.blocking(stored.space_of(state, key[0]))

    def send(generation: Generation) -> DataRecord:
        earlier = generation[0].part or Part()
        part = replace(earlier, number=earlier.number + 1, ranks=1)
        with Sender(store) as sender:
            record = sender.finish(_outputs(store, generation), "generation", part.name, part)
        return replace(record, time=generation[0].time + 1000)  # the tar view's name has the time in microseconds

    if records := await asyncio.to_thread(lambda: tuple(map(send, generations))):
        commit = protocol.Commit(job=key[:2], records=records, is_import=True, job_index=key[2])
        await backend.run_data.ask(protocol.COMMIT, commit)
        await backend.replica.propose(DataSweep(decided_index=backend.state().index, records=replaced))


def _outputs(store: BlockingChunks, generation: Generation) -> Manifest:
    return read_generation(store, generation).without_checkpoint()
