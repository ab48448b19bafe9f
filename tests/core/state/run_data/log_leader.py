"""A leader without Raft: the real run data store, call logs and history keeper, on a state store and a set clock."""

import asyncio
from contextlib import nullcontext
from itertools import count
from types import SimpleNamespace

from msgspec.structs import replace

from orch.common.protocols import to_node, to_server
from orch.common.protocols.messages import CallRequest
from orch.core.operations.context import Context
from orch.core.raft.messages import ConfState
from orch.core.run_data import chunks, protocol
from orch.core.run_data import manifest as manifests
from orch.core.state.run_data import stored
from orch.model.command import HistoryUpdate, NamespaceUpsert, NodeRegister
from orch.model.jobs.job_history import LogTail
from orch.model.nodes.node import AGENT_ATTRIBUTE
from orch.model.run_data.stored import Content, DataRecord
from orch.model.runs.calls import LogEntry
from orch.model.values import DAY
from orch.server.history.backend import Backend
from orch.server.history.keeper import HistoryKeeper
from orch.server.history.pieces import Pieces
from orch.server.run_data.calls import CallLogs
from orch.server.run_data.store import RunDataStore
from tests.core.state.run_data.name_log import Log
from tests.support.state_commands import make_node

TAIL_BYTES = 32


class Leader(Log):
    """`printed` has the log of each allocation, as its node has it."""

    def __init__(self, directory, options):
        super().__init__()
        self.apply(NodeRegister(node=make_node(attributes={AGENT_ATTRIBUTE: "agent"})))
        self.apply(HistoryUpdate())
        self.set_limit(0)  # as the first leader does, which gives the namespace its index
        self.time, self.printed, self.options = 1000 * DAY, {}, options
        self._directory, self._ids = directory, count()
        self.node_responds = asyncio.Event()
        self.elect()

    def apply(self, command):
        """The caller validates the state, once for many commands."""
        self.store.apply(self.store.index + 1, command)

    def elect(self):
        """Start the server's parts, which then know only the state and the directory."""
        server = _Server(self)
        self.run_data = RunDataStore(server, {"data_dir": self._directory})
        self.run_data.start()
        self.calls = CallLogs(server, server, self.run_data, lambda: self.context)
        self.pieces = Pieces(Backend(server, server, self.run_data, server, self.new_id), self.options)
        self.run_data.commits.evict_history = HistoryKeeper(self.pieces).make_room

    def new_id(self):
        return f"{next(self._ids):032x}"

    @property
    def context(self):
        return Context(self.time, self.new_id)

    def perform(self, operation):
        for command in operation.decide(self.state, self.context).commands:
            self.apply(command)

    async def history_round(self):
        """Store records and logs, and evict. The node responds last, so that a seed fixes the order."""
        keeper = HistoryKeeper(self.pieces)
        self.node_responds.clear()
        await keeper._round()
        self.node_responds.set()
        await asyncio.gather(*keeper._fetches.values())
        assert not keeper._error

    async def send_chunks(self, contents, *, has_limit=True, replaces=False):
        space = stored.space_of(self.state, "default")
        by_digest = {chunks.digest_of(content): content for content in contents}
        sizes = tuple((digest, len(content)) for digest, content in by_digest.items())
        scope = protocol.Scope(namespace="default") if has_limit else protocol.Scope(space=space)
        reserved = await self.run_data.commits.reserve(protocol.Reserve(scope=scope, chunks=sizes, replaces=replaces))
        for digest in reserved.missing:
            await self.run_data.commits.put((space, digest), chunks.encode(by_digest[digest]))

    async def commit_records(self, job_id, *records, alloc_id=""):
        await self.run_data.commits.commit(protocol.Commit(job=("default", job_id), records=records, alloc_id=alloc_id))

    async def commit_manifest(self, job_id, name, manifest, contents, *, part=None, alloc_id=""):
        """`contents` has the content of each chunk, by digest."""
        data, needs = manifests.encode(manifest), manifests.chunks_of(manifest.stored_entries)
        contents[digest := chunks.digest_of(data)] = data
        await self.send_chunks([contents[needed] for needed in (*needs, digest)], replaces=part is not None)
        files = {"content": Content(size=len(data), chunks=digest), "file_bytes": manifest.file_bytes}
        kind = "input" if part is None else "generation"
        record = DataRecord(name=name, kind=kind, needs=b"".join(needs), part=part, **files)
        await self.commit_records(job_id, record, alloc_id=alloc_id)

    async def report(self, job_id, outcome):
        pool, _ = await self.calls._open(("default", job_id))
        await pool.append(LogEntry(outcomes=(outcome,)))

    async def outcomes(self, job_id):
        page = await self.calls.serve(CallRequest(job=("default", job_id)))
        assert not page.has_more
        return page.outcomes

    def set_limit(self, limit):
        namespace = self.state.namespace("default")
        self.apply(
            NamespaceUpsert(namespaces=(replace(namespace, policy=replace(namespace.policy, max_stored_bytes=limit)),))
        )


class _Server:
    """The host, replica, router and clock of the only server."""

    id = leader = 1
    is_leader = True
    core = SimpleNamespace(status=lambda: SimpleNamespace(term=1))
    telemetry = SimpleNamespace(containing=lambda _: nullcontext())

    def __init__(self, leader):
        self._leader = leader
        self.store, self.new_id = leader.store, leader.new_id

    def state(self):
        return self.store.snapshot()

    def conf(self):
        return ConfState(voters=(self.id,))

    def leading_term(self):
        return 1

    def has_restore_after(self, index):
        return False

    def may_claim_unowned_stores(self):
        return True

    def now(self):
        return self._leader.time

    deletion_time = now

    def set_gauge(self, name, value):
        """No metrics are read."""

    async def read_barrier(self):
        """The state is always current."""

    async def propose(self, command):
        self._leader.apply(command)

    async def cached_bytes(self, namespace):
        return 0

    async def call_leader(self, method, request):
        leader = self._leader
        handlers = {bound.name: handler for bound, handler in leader.run_data.bindings()}
        handlers[to_server.READ_OUTCOMES.name] = leader.calls.serve
        handlers[to_server.STORE_OUTCOMES.name] = leader.calls.store_outcomes
        return {} if method is to_server.CACHED_BYTES else await handlers[method.name](request)

    async def call(self, *arguments):
        """A host names the server first, and a router does not."""
        method, request = arguments[1:3] if arguments[0] == self.id else arguments
        return await self.call_leader(method, request)

    async def call_node(self, node_id, method, request, timeout):
        leader = self._leader
        await leader.node_responds.wait()
        if method is to_node.LOG_TAILS:
            return {alloc_id: [_tail(alloc_id, leader.printed[alloc_id])] for alloc_id in request["alloc_ids"]}
        data = leader.printed[request["alloc_id"]][request["start"] : request["end"]]
        await leader.send_chunks([data], has_limit=False)
        return Content(size=len(data), chunks=chunks.digest_of(data))


def _tail(alloc_id, log):
    is_cut = len(log) > TAIL_BYTES
    files = ((0, len(log)),) if is_cut else ()
    return LogTail(alloc_id=alloc_id, task="main", kind="stdout", data=log[-TAIL_BYTES:], is_cut=is_cut, files=files)
