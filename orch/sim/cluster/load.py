"""The workload of a simulated cluster: clients that submit, update, scale, stop and read jobs, and drain nodes.

Each job's history of operations must be linearizable.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Iterable, Sequence
from contextlib import suppress
from itertools import count
from random import Random
from typing import Any, Final, Literal, final

from orch.common.protocols import to_server
from orch.common.protocols.messages import Ask
from orch.common.rpc.server_pool import Servers
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import NoLeader, NotFound, OrchError, Timeout
from orch.model.scheduling.deployment import PAUSED
from orch.model.values import SECOND, Json
from orch.server.server import Server
from orch.sim.child_runs import family_requests
from orch.sim.cluster.checkers import EVERY
from orch.sim.cluster.world import Cluster
from orch.sim.gangs import batch_requests
from orch.sim.linearizable import Operation
from orch.sim.quotas import purge_requests, quota_requests
from orch.sim.starvation import next_job

USERS: Final = 4
JOBS: Final = {"service": 12, "batch": 4, "system": 1, "periodic": 2, "template": 1}
"""How many jobs of each kind there are; their ids are `service-3` and so on."""
GONE: Final = "stopped"
REQUEST_TIMEOUT: Final = 20.0
EXPECTED_ERRORS: Final = (NoLeader, Timeout, NotFound)
"""How a request may fail under faults, or because another user has removed its subject."""


@final
class Users:
    """Clients that send requests to any server."""

    def __init__(self, cluster: Cluster, rng: Random) -> None:
        self.histories: dict[str, list[Operation]] = defaultdict(list)
        """Each job's history of operations as users observed it; the value is the job's metadata `v`."""
        self.tokens: dict[str, bool] = {}
        """Idempotency tokens of dispatches, and whether each dispatch got a response."""
        self._cluster = cluster
        self._rng = rng
        self._serial = 0
        self._first = ["template-0", "periodic-0", "system-0", "service-2"]
        """Jobs that are submitted first, because much of the workload depends on them."""
        self._is_over = False
        self.active = 0

    def begin(self) -> None:
        """Start sending requests."""
        for number in range(USERS):
            self._cluster.spawn(self._work(f"user-{number}"))
        if self._cluster.options.seed % 4 == 1:
            self._cluster.spawn(self._crowd_out())
        if self._cluster.options.seed % 4 == 3:
            self._cluster.spawn(self._start_children())

    def end(self) -> None:
        """Stop sending new requests."""
        self._is_over = True

    def evaluate(self, jobs: Sequence[tuple[str, str]]) -> None:
        """Have these jobs evaluated; the user is active until all evaluations exist."""
        self.active += 1
        self._cluster.spawn(self._evaluate(jobs))

    async def _evaluate(self, jobs: Sequence[tuple[str, str]]) -> None:
        servers = self._cluster.ask_from("user-0")
        for namespace, job_id in jobs:
            with suppress(NoLeader, Timeout):
                await self._quietly(servers, "job.evaluate", Namespace=namespace, JobID=job_id)
        self.active -= 1

    async def _work(self, name: str) -> None:
        servers = self._cluster.ask_from(name)
        actions = {
            self._register: 8,
            self._read: 8,
            self._register_many: 1,
            self._change_twice: 2,
            self._scale: 3,
            self._stop: 1,
            self._drain: 1,
            self._dispatch: 1,
            self._stop_alloc: 1,
            self._hold_deployment: 2,
            self._work_under_quota: 3,
            self._batch_work: 5,
        }
        while not self._is_over:
            action = self._rng.choices(tuple(actions), tuple(actions.values()))[0]
            self.active += 1
            try:
                await action(name, servers)
            except EXPECTED_ERRORS:
                self._cluster.probes["request failed"] += 1
            finally:
                self.active -= 1
            await asyncio.sleep(self._rng.expovariate(1 / (USERS * self._cluster.options.request_every)))

    async def _crowd_out(self) -> None:
        """Submit a stream of small jobs that competes with a large job."""
        servers, rng = self._cluster.ask_from("user-0"), Random(f"stream/{self._cluster.options.seed}")
        for serial in count():
            await asyncio.sleep(0.5)
            leader = self._cluster.leader()
            job = leader and next_job(leader.state(), serial, rng, is_ending=self._is_over)
            if job:
                with suppress(NoLeader, Timeout):
                    await self._ask(servers, "job.register", Job=job, JobID=job["ID"], Namespace="default")

    async def _start_children(self) -> None:
        """Act as runs that start runs, and as the users who stop those runs."""
        servers, rng = self._cluster.ask_from("user-0"), Random(f"family/{self._cluster.options.seed}")
        for serial in count():
            await asyncio.sleep(2.0)
            if self._is_over:
                return
            if leader := self._cluster.leader():
                requests = family_requests(leader.state(), serial, rng)
                self.active += 1
                await _at_once(self._quietly(servers, operation, **arguments) for operation, arguments in requests)
                self.active -= 1

    async def _ask(self, servers: Servers, operation: str, **arguments: Any) -> Any:
        request = Ask(operation=operation, arguments=pack(arguments))
        response = await servers.call(to_server.EXECUTE, request, timeout=REQUEST_TIMEOUT)
        return unpack(response, Any)

    # --- jobs -------------------------------------------------------------------------------------------------------

    def _some_job(self, *kinds: str) -> str:
        kind = self._rng.choice(kinds)
        return f"{kind}-{self._rng.randrange(JOBS[kind])}"

    async def _register(self, user: str, servers: Servers) -> None:
        job_id = self._some_job("service", "service", "service", "service", "batch", "system", "periodic", "template")
        if self._first:
            job_id = self._first.pop()
        await self._submit(job_id, user, servers)

    async def _change_twice(self, user: str, servers: Servers) -> None:
        """Two clients update a job concurrently; neither update may undo the other."""
        job_id = self._some_job("service")
        asked = {"Namespace": "default", "JobID": job_id, "Group": "g", "Count": self._rng.randrange(1, 16)}
        changes = (self._submit(job_id, user, servers), self._quietly(servers, "job.scale", **asked))
        await _at_once(changes)
        await self._read_job(job_id, user)

    async def _submit(self, job_id: str, user: str, servers: Servers) -> None:
        self._serial += 1
        job = describe_job(job_id, str(self._serial), self._rng)
        await self._write(
            job_id, str(self._serial), user, servers, "job.register", Job=job, JobID=job_id, Namespace="default"
        )
        if self._rng.random() < 0.5:  # read back the result
            await self._read_job(job_id, user)

    async def _register_many(self, user: str, servers: Servers) -> None:
        """Register several jobs at once, so that schedulers compete for capacity."""
        await _at_once(self._register(user, servers) for _ in range(6))

    async def _stop(self, user: str, servers: Servers) -> None:
        job_id = self._some_job("service", "batch")
        await self._write(job_id, GONE, user, servers, "job.deregister", Namespace="default", JobID=job_id)

    async def _write(self, job_id: str, value: str, user: str, servers: Servers, operation: str, **asked: Any) -> None:
        began = self._cluster.loop.time()
        try:
            await self._ask(servers, operation, **asked)
        except Timeout:
            self._note(job_id, "write", value, began, None, user)
            raise
        self._note(job_id, "write", value, began, self._cluster.loop.time(), user)

    async def _read(self, user: str, servers: Servers) -> None:
        await self._read_job(self._some_job("service", "batch"), user)

    async def _read_job(self, job_id: str, user: str) -> None:
        """Read a job consistently from any server."""
        server = self._rng.choice(self._cluster.running("server") or [""])
        began = self._cluster.loop.time()
        value = await self._cluster.within(server, lambda found: _version(found, job_id), timeout=REQUEST_TIMEOUT)
        self._note(job_id, "read", value, began, self._cluster.loop.time(), user)

    def _note(
        self, job_id: str, kind: Literal["read", "write"], value: str, began: float, ended: float | None, user: str
    ) -> None:
        if not may_revert(job_id):
            self.histories[job_id].append(Operation(kind=kind, value=value, began=began, ended=ended, client=user))

    async def _scale(self, user: str, servers: Servers) -> None:
        job_id = self._some_job("service", "service", "batch")
        count = self._rng.randrange(1, 16)
        await self._quietly(servers, "job.scale", Namespace="default", JobID=job_id, Group="g", Count=count)

    async def _hold_deployment(self, user: str, servers: Servers) -> None:
        """Fail, pause or resume a deployment. Some stay paused to the end, and their jobs must heal all the same."""
        leader = self._cluster.leader()
        active = [deployment for deployment in leader.state().deployments() if deployment.is_active] if leader else []
        if not active:
            return
        deployment = self._rng.choice(active)
        if self._rng.random() < 0.5:
            await self._quietly(servers, "deployment.fail", DeploymentID=deployment.id)
        else:
            await self._quietly(
                servers, "deployment.pause", DeploymentID=deployment.id, Pause=deployment.status != PAUSED
            )

    async def _dispatch(self, user: str, servers: Servers) -> None:
        """Dispatch once, retrying until there is a response."""
        self._serial += 1
        token = f"token-{self._serial}"
        self.tokens[token] = False
        asked = {"Namespace": "default", "JobID": "template-0", "IdempotencyToken": token}
        for _ in range(5):
            try:
                await self._ask(servers, "job.dispatch", **asked)
                self.tokens[token] = True
                if self._rng.random() < 0.5:
                    return  # otherwise retry, as if the response was lost
            except NoLeader, Timeout:
                await asyncio.sleep(1.0)
            except OrchError:
                return  # there is no such job yet

    async def _batch_work(self, user: str, servers: Servers) -> None:
        """Submit a gang, a pipeline, or work with a concurrency limit."""
        self._serial += 1
        for operation, arguments in batch_requests(self._serial, self._rng):
            await self._quietly(servers, operation, **arguments)

    async def _work_under_quota(self, user: str, servers: Servers) -> None:
        """Set a quota, submit several jobs at once to its namespaces, and sometimes purge some as they run."""
        setup, jobs = quota_requests(self._rng)
        for operation, arguments in setup:
            await self._ask(servers, operation, **arguments)
        await _at_once(self._quietly(servers, name, **asked) for name, asked in jobs)
        if (draw := Random(str(jobs))).random() < 0.5:
            await asyncio.sleep(1 + draw.random())
            for operation, arguments in purge_requests(jobs[:2]):
                await self._quietly(servers, operation, **arguments)

    # --- machines ---------------------------------------------------------------------------------------------------

    async def _drain(self, user: str, servers: Servers) -> None:
        """Drain a node for a while."""
        node = self._rng.choice(tuple(self._cluster.hosts.values())).node_id
        deadline = self._rng.choice((5, 15, 60)) * SECOND
        await self._quietly(servers, "node.drain", NodeID=node, DrainSpec={"Deadline": deadline})
        await asyncio.sleep(self._rng.random() * 80)
        await self.open_node(node, servers)

    async def open_node(self, node: str, servers: Servers) -> None:
        """Make a node eligible again."""
        await self._quietly(servers, "node.drain", NodeID=node, DrainSpec=None, MarkEligible=True)

    async def _stop_alloc(self, user: str, servers: Servers) -> None:
        leader = self._cluster.leader()
        allocs = [one.id for one in leader.state().allocs() if not one.is_terminal] if leader else []
        if allocs:
            await self._quietly(servers, "alloc.stop", AllocID=self._rng.choice(allocs))

    async def _quietly(self, servers: Servers, operation: str, **arguments: Any) -> None:
        try:
            await self._ask(servers, operation, **arguments)
        except NoLeader, Timeout:
            raise
        except OrchError:
            return  # for example, the job does not exist


async def _at_once(requests: Iterable[Awaitable[None]]) -> None:
    """Send requests concurrently, and wait for all of them. Raises: the first error that is not expected."""
    for outcome in await asyncio.gather(*requests, return_exceptions=True):
        if outcome is not None and not isinstance(outcome, EXPECTED_ERRORS):
            raise outcome


def _version(server: Server, job_id: str) -> str:
    job = server.state().job("default", job_id)
    return GONE if job is None or job.stop else job.meta.get("v", "")


def describe_job(job_id: str, value: str, rng: Random) -> Json:
    """A random job document. The random fields change from one version to the next."""
    kind = job_id.partition("-")[0]
    draws = Random(job_id)  # for the fields that are equal in all versions
    task: dict[str, Any] = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "x", "fails": rng.choice((0, 0, 0.3)), "cannot_start": rng.choice((0, 0, 0.2))},
        "Env": {"V": rng.choice("abc")},
        "Resources": {"CPU": draws.choice((50, 200, 500)), "MemoryMB": draws.choice((64, 256))},
        "RestartPolicy": {"Attempts": 1, "Delay": SECOND, "Interval": 60 * SECOND, "Mode": "fail"},
    }
    group: dict[str, Any] = {"Name": "g", "Count": rng.randrange(1, 16), "Tasks": [task]}
    job: dict[str, Any] = {
        "ID": job_id,
        "Type": {"service": "service", "system": "system"}.get(kind, "batch"),
        "Meta": {"v": value},
        "Priority": draws.choice((20, 50, 50, 80)),
        "TaskGroups": [group],
    }
    if kind == "service":
        _describe_service(job_id, group, task, draws, rng)
    elif kind == "system":
        group["Count"] = 1
        group["Update"] = {
            "MaxParallel": 10,
            "Stagger": 2 * SECOND,
            "MinHealthyTime": SECOND,
            "HealthCheck": "task_states",
        }
    else:
        group["Count"] = rng.randrange(1, 6)
        task["Config"]["seconds"] = rng.choice((1, 10, 40))
        group["ReschedulePolicy"] = _reschedule(limited=True)
    if kind == "periodic":
        job["Periodic"] = {"Enabled": True, "SpecType": "cron", "Spec": f"*/{EVERY} * * * * * *", "TimeZone": "UTC"}
    if kind == "template":
        job["ParameterizedJob"] = {"Payload": "optional"}
    return job


def may_revert(job_id: str) -> bool:
    """Whether the servers may auto-revert the job."""
    return job_id in ("service-0", "service-4", "service-8")


def _describe_service(job_id: str, group: dict[str, Any], task: dict[str, Any], draws: Random, rng: Random) -> None:
    canary = draws.choice((0, 0, 0, 1))
    group["Update"] = {
        "MaxParallel": draws.choice((1, 2, 3)),
        "HealthCheck": "task_states",
        "MinHealthyTime": 2 * SECOND,
        "HealthyDeadline": 20 * SECOND,
        "ProgressDeadline": 40 * SECOND,
        "AutoRevert": may_revert(job_id),
        "AutoPromote": bool(canary),
        "Canary": canary,
    }
    group["Migrate"] = {
        "MaxParallel": draws.choice((1, 2)),
        "HealthCheck": "task_states",
        "MinHealthyTime": SECOND,
        "HealthyDeadline": 20 * SECOND,
    }
    group["ReschedulePolicy"] = _reschedule(limited=False)
    match draws.randrange(5):
        case 0:
            group["Networks"] = [{"DynamicPorts": [{"Label": "http"}]}]
        case 1:
            group["Networks"] = [{"ReservedPorts": [{"Label": "http", "Value": 8000 + draws.randrange(3)}]}]
        case 2:
            group["Count"] = rng.randrange(1, 5)
            task["Resources"]["Devices"] = [{"Name": "nvidia/gpu", "Count": 1}]
        case 3:
            group["Disconnect"] = {"LostAfter": 60 * SECOND, "Replace": draws.random() < 0.5}
        case 4:
            group["Disconnect"] = {"StopOnClientAfter": (1, 4, 20)[group["Count"] % 3] * SECOND}


def _reschedule(*, limited: bool) -> Json:
    return {
        "Delay": 5 * SECOND,
        "DelayFunction": "constant",
        "Unlimited": not limited,
        "Attempts": 3 if limited else 0,
        "Interval": 3600 * SECOND if limited else 0,
    }
