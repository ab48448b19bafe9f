"""Reads a run's files, results and logs from a leader, and compares them with the model."""

from orch.core.run_data import manifest as manifests
from orch.core.run_data.current_files import current_files
from orch.core.run_data.item_manifests import changes_by_item, outputs_by_item
from orch.core.run_data.manifest import LEFT_ON_NODE, Kind, Role
from orch.core.run_data.stored_trees import tree_of
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import histories, holds, saved_allocs
from orch.model.errors import NotFound
from orch.model.jobs.job_history import SHORT_ID, LogTail
from orch.model.run_data.generations import generation_id
from orch.server.history.long_logs import open_long_log
from tests.core.state.run_data.log_leader import TAIL_BYTES
from tests.core.state.run_data.pure_node import user_name
from tests.core.state.run_data.run_model import below
from tests.support.manifests import paths_in


class Reader:
    """`contents` has the content of each chunk, by digest. Only the state says whether a chunk is still stored."""

    def __init__(self, leader, contents):
        self._leader, self._contents = leader, contents

    def _content(self, digest):
        state = self._leader.state
        assert stored.chunks(state)[stored.space_of(state, "default"), digest].references
        return self._contents[digest]

    async def fetch_manifests(self, records):
        """Learn the manifests that the leader has written itself."""
        for record in records:
            if record.kind == "generation" and record.content.chunks not in (b"", *self._contents):
                self._contents[record.content.chunks] = await self._leader.run_data.contents.read(record)

    def manifests(self, records):
        return [manifests.decode(record.content.inline or self._content(record.content.chunks)) for record in records]

    def files(self, entries):
        return {entry.path.decode(): self._content(entry.chunks) for entry in entries if entry.kind is Kind.FILE}

    def _written(self, merged, role):
        entries = tree_of(merged, role, bytes.decode).written.items()
        return {name: self._content(entry.chunks) for name, entry in entries if entry.kind is Kind.FILE}

    async def whole_parts(self, run):
        """The parts that are as the model has them. No part may have anything else."""
        outcomes = await self._outcomes(run)
        files = self._item_files(run, outcomes) if run.has_items else await self._generation_files(run)
        logs = await self._logs(run)
        wanted = {name: content for name, content in run.files.items() if name not in run.not_stored}
        results = {outcome.call: outcome.head for outcome in outcomes}
        assert files.items() <= wanted.items()
        assert results.items() <= run.results.items()
        missing = {name: content for name, content in wanted.items() if name not in files}
        is_whole = {
            "files": missing == below(missing, "ckpt/"),
            "checkpoint": not below(missing, "ckpt/"),
            "results": results == run.results and all(self._blob(run, head) for head in results.values()),
            "logs": all(logs.get(alloc_id, b"").endswith(log[-TAIL_BYTES:]) for alloc_id, log in run.logs.items()),
            "whole logs": logs == run.logs,
        }
        return {part for part in is_whole if is_whole[part]}

    async def _outcomes(self, run):
        try:
            return await self._leader.outcomes(run.key[1]) if run.results else ()
        except NotFound:
            return ()

    def _blob(self, run, head):
        return stored.records(self._leader.state).get((*run.key, head.decode()))

    def _item_files(self, run, outcomes):
        files, declared = {}, ["out"] * run.declares_outputs
        for manifest in self.manifests(filter(None, (self._blob(run, outcome.head) for outcome in outcomes))):
            for by_item in (outputs_by_item(manifest, declared), changes_by_item(manifest, declared)):
                for item, entries in by_item.items():
                    files |= {f"{item}/{name}": content for name, content in self.files(entries).items()}
        return files

    async def _generation_files(self, run):
        state = self._leader.state
        await self.fetch_manifests(state.data_records(run.key))
        generations = stored.generations(state, run.key)
        merged = current_files(generations, {}, self.manifests).manifests
        outputs, changes, checkpoint = (
            self._written(merged, role) for role in (Role.OUTPUTS, Role.CHANGES, Role.CHECKPOINT)
        )
        assert outputs == below(outputs, "out/") if run.declares_outputs else not changes
        for manifest in merged:
            assert {user_name(path) for path in paths_in(manifest, *LEFT_ON_NODE)} == run.not_stored
        if checkpoint or (merged and not below(run.files, "ckpt/") and merged[0].checkpoint):
            by_id = {generation_id(generation): generation for generation in generations}
            for failure, files in run.failures.items():
                written = self._written([manifests.merge(self.manifests(by_id[failure]))], Role.OUTPUTS)
                assert below(written, "out/") == files
        return outputs | changes | checkpoint

    async def _logs(self, run):
        """A node has a log until history has it, or until the allocation is collected."""
        state, logs = self._leader.state, {}
        row = histories(state).get(run.key)
        for alloc_id in run.logs:
            if alloc_id[:SHORT_ID] not in saved_allocs(row):
                if state.alloc(alloc_id) is not None:
                    logs[alloc_id] = self._leader.printed[alloc_id]
            elif (piece := [piece for piece in row.logs if holds(piece, alloc_id)][-1]).is_readable:
                logs[alloc_id] = await self._log(row, piece, alloc_id)
        return logs

    async def _log(self, row, piece, alloc_id):
        pieces = self._leader.pieces
        assert await pieces.stored(row, piece)
        (tail,) = (tail for tail in await pieces.read(row, piece, list[LogTail]) if tail.alloc_id == alloc_id)
        if not tail.files:
            return tail.data
        _, read = await open_long_log(pieces, row, tail)
        return b"".join([part async for part in read(0)])
