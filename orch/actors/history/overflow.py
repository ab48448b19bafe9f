"""History that waits for the archive is copied to a node of its job, before the servers evict it."""

from __future__ import annotations

import asyncio
import logging
import shutil
from contextlib import suppress
from dataclasses import replace
from typing import Final

from orch.actors.history.losses import record_losses
from orch.actors.history.pieces import pieces_of
from orch.actors.server import Server
from orch.model.codec import pack
from orch.model.command_history import HistoryUpdate
from orch.model.errors import DiskFull, OrchError
from orch.model.job_history import DIRECTORY, OUTPUT_PREFIX, HistoryKey, JobHistory
from orch.model.node import READY
from orch.rundata.disk import RESERVED_BYTES
from orch.state import stored
from orch.state.job_history import histories, is_in_state
from orch.watch.history import Excess, over_budget

log: Final = logging.getLogger("orch.server")

LOW_DISK = 2 * RESERVED_BYTES
"""With less free space on the leader, nothing waits for the archive on the servers."""
NO_SPACE: Final = "the servers were over their limit, and no node of the job had space for it"


async def overflow(server: Server) -> None:
    """Bring what waits for the archive within the servers' limits. Raises: OrchError.

    The outputs of a collected job are copied in any case, because a new job with the same ID would replace them.
    """
    excess, state = await _excess(server), server.state()
    exposed = [
        row.key
        for row in histories(state).values()
        if row.outputs_await_archive and row.output_bytes and not row.outputs_kept_on
        if not is_in_state(state, row.key)
    ]
    work = {(key, True): False for key in exposed} | {(one.key, one.is_outputs): True for one in excess}
    for (key, is_outputs), must_evict in work.items():
        if (row := histories(server.state()).get(key)) is None:
            continue
        try:
            kept = await _copy(server, row, is_outputs=is_outputs)
        except OrchError as error:  # the servers' copy stays until the next round
            log.warning('cannot copy history of job "%s" to a node, and will try again: %s', key[1], error)
            continue
        evicted = (key,) * must_evict
        update = HistoryUpdate(
            kept=(kept,) if kept else (), evicted=evicted * (not is_outputs), evicted_outputs=evicted * is_outputs
        )
        if kept or must_evict:
            await record_losses(server, [] if kept else [(key, NO_SPACE)], update)


async def _excess(server: Server) -> list[Excess]:
    """What waits for the archive and exceeds a limit. Neither a full disk nor a full directory may reject new blobs."""
    policy = pieces_of(server).policy
    run_data = stored.usage(server.state(), with_history=False)
    run_data.update(await server.cached_bytes("kept"))  # history also makes way for caches
    if (await asyncio.to_thread(shutil.disk_usage, server.settings.get("data_dir") or ".")).free < LOW_DISK:
        policy = replace(policy, max_pending_mb=0)
    return [one for one in over_budget(server.state(), policy, run_data) if one.is_pending]


async def _copy(server: Server, row: JobHistory, *, is_outputs: bool) -> tuple[HistoryKey, str, tuple[str, ...]] | None:
    """The node that now has the blobs, and their names as `HistoryUpdate.kept` wants them; None if no node can."""
    if is_outputs and row.outputs_kept_on:
        return row.key, row.outputs_kept_on, (OUTPUT_PREFIX,)
    owner = row.key if is_outputs else (row.namespace, DIRECTORY, 0)
    if is_outputs:
        names = [one for one in await server.run_data.names(owner) if one.startswith(OUTPUT_PREFIX)]
    else:
        names = [one.name for one in row.pieces if one.awaits_archive and one.size]
    for node_id in dict.fromkeys(one.node_id for one in reversed(row.logs)):
        if (node := server.state().node(node_id)) is None or node.status != READY:
            continue
        with suppress(DiskFull):  # try the next node
            for name in names:
                if (data := await server.run_data.read(owner, name)) is not None:
                    await server.ask_node(node_id, "host.put_blob", pack({"key": row.key, "name": name, "data": data}))
            return row.key, node_id, (OUTPUT_PREFIX,) if is_outputs else tuple(names)
    return None
