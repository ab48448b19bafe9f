"""The guarantees through the HTTP API, on a cluster with real timers, one real node and many fake nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from orch.actors.wiring.fake_nodes import open_fake_nodes
from orch.config.settings.records import FakeNodeSettings
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.nodes.node import Node
from orch.model.values import SECOND
from tests.support.cluster import LocalCluster, local_cluster, until

APART = [{"Operand": "distinct_hosts"}]
PORT = [{"ReservedPorts": [{"Label": "web", "Value": 8080}]}]
TOO_MUCH = 10_000_000
SINGLE_WRITER = {"AccessMode": "single-node-single-writer", "AttachmentMode": "file-system"}


class User:
    """Operates one job in a namespace of its own. The release `bad` crashes, and `sick` fails its check."""

    def __init__(self, name: str, cluster: LocalCluster, http: aiohttp.ClientSession, free: Iterator[Node]) -> None:
        self.namespace = name.replace("_", "-")
        self.key = (self.namespace, "app")
        self.cluster, self.http, self.free = cluster, http, free
        self.nodes = [node for node in self.state.nodes() if node.name == "n1"]
        self.job: dict[str, Any] = {"Type": "service"}
        self.group: dict[str, Any] = {}
        self.update = {"MaxParallel": 1, "Stagger": SECOND, "MinHealthyTime": SECOND, "HealthyDeadline": 12 * SECOND}

    @property
    def state(self) -> Snapshot:
        return self.cluster.server.state()

    def use_fake_nodes(self, count: int) -> None:
        self.nodes = [next(self.free) for _ in range(count)]

    async def send(self, path: str, method: str = "PUT", **body: Any) -> None:
        async with self.http.request(method, f"/v1/{path}", params={"namespace": self.namespace}, json=body) as reply:
            assert reply.ok, await reply.text()

    async def submit(self, release: str, count: int = 2, memory: int = 20) -> None:
        task = {"Name": "t", "Env": {"RELEASE": release}, "Resources": {"CPU": 10, "MemoryMB": memory}}
        if self.nodes[0].name == "n1":
            script = {"bad": "false", "shards": "test $NOMAD_ALLOC_INDEX -gt 0 || sleep 900"}.get(release, "sleep 900")
            task |= {"Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
        else:
            task |= {"Driver": "mock_driver", "Config": {"start_error": "bad"} if release == "bad" else {}}
        group = {"Name": "g", "Count": count, "Tasks": [task], "RestartPolicy": {"Attempts": 0, "Mode": "fail"}}
        if self.job["Type"] != "batch":
            group["Update"] = self.update | {"ProgressDeadline": 15 * SECOND}
        if self.job["Type"] == "service":
            group["ReschedulePolicy"] = {"Unlimited": True, "DelayFunction": "constant", "Delay": 5 * SECOND}
        if release == "sick":
            check = {"Type": "tcp", "Interval": SECOND, "Timeout": SECOND}
            group["Networks"] = [{"DynamicPorts": [{"Label": "web"}]}]
            group["Services"] = [{"Name": "app", "Provider": "nomad", "PortLabel": "web", "Checks": [check]}]
        own = {"LTarget": "${node.unique.id}", "Operand": "regexp", "RTarget": "|".join(one.id for one in self.nodes)}
        job = {"ID": "app", "Namespace": self.namespace, "Constraints": [own], "TaskGroups": [group | self.group]}
        await self.send("jobs", Job=job | self.job)

    async def deploy(self, release: str, count: int = 2, memory: int = 20) -> None:
        await self.submit(release, count, memory)
        copies = len(self.nodes) if self.job["Type"] == "system" else count
        await self.sees(" ".join([release] * copies), "successful")

    def live(self) -> list[Allocation]:
        return sorted(
            (one for one in self.state.allocs_by_job(*self.key) if not one.is_terminal), key=lambda one: one.name
        )

    def view(self) -> tuple[str, str] | None:
        """The running releases and the deployment's status; None while schedulers or nodes have work left."""
        state = self.state
        if any(one.status == "pending" and not one.wait_until for one in state.evals_by_job(*self.key)):
            return None
        if any(alloc.client_status != "running" for alloc in self.live()):
            return None
        releases = sorted(state.job_of(alloc).task_groups[0].tasks[0].env["RELEASE"] for alloc in self.live())
        deployment = state.latest_deployment(*self.key)
        return " ".join(releases), deployment.status if deployment else ""

    async def sees(self, releases: str, status: str = "") -> None:
        await until(lambda: (view := self.view()) and view[0] == releases and status in ("", view[1]))

    async def scale(self, count: int) -> None:
        await self.send("job/app/scale", Target={"Group": "g"}, Count=count)

    async def stop_first(self) -> None:
        await self.send(f"allocation/{self.live()[0].id}/stop")

    async def tell(self, verb: str, **body: Any) -> None:
        deployment = self.state.latest_deployment(*self.key)
        await self.send(f"deployment/{verb}/{deployment.id}", DeploymentID=deployment.id, **body)

    async def mark_first_node(self, eligibility: str) -> None:
        await self.send(f"node/{self.nodes[0].id}/eligibility", NodeID=self.nodes[0].id, Eligibility=eligibility)

    async def use_volume(self, name: str, *indexes: str) -> None:
        source = f"{self.namespace}-{name}"
        for index in indexes or ("",):
            volume = {
                "Name": source + index,
                "Namespace": self.namespace,
                "PluginID": "mkdir",
                "NodeID": self.nodes[0].id,
            }
            await self.send("volume/host/create", Volume=volume | {"RequestedCapabilities": [SINGLE_WRITER]})
        await until(lambda: all(volume.state == "ready" for volume in self.state.host_volumes()))
        request = {"Name": "data", "Type": "host", "Source": source, "PerAlloc": bool(indexes)}
        self.group["Volumes"] = {"data": request | SINGLE_WRITER}


async def tight_update(user: User, kind: str = "service", quota: int = 0, parallel: int = 1, **group: Any) -> None:
    """An update uses the place that it frees. An update that does not fit costs no copy, even during a repair."""
    user.use_fake_nodes(2)
    user.job["Type"] = kind
    user.group = group
    user.update["MaxParallel"] = parallel
    if quota:
        await user.send("quota", Name=user.namespace, Limits=[{"RegionLimit": {"MemoryMB": quota}}])
        await user.send("namespace", Name=user.namespace, Quota=user.namespace)
    count = 1 if kind == "system" else 2
    await user.deploy("a", count)
    await user.deploy("b", count)
    kept = user.live()[1].id
    await user.submit("c", count, 21 if quota else TOO_MUCH)
    await user.sees("b b")
    await user.stop_first()
    await user.sees("b b")
    assert kept in [alloc.id for alloc in user.live()]


async def single_writer(user: User) -> None:
    await user.use_volume("first")
    await user.deploy("a", 1)
    await user.deploy("b", 1)
    await user.submit("c", 1, TOO_MUCH)
    await user.stop_first()
    await user.sees("b")
    await user.use_volume("second")
    await user.submit("bad", 1)
    await user.sees("b", "failed")


async def shards_on_one_node(user: User) -> None:
    await user.use_volume("shard", "[0]", "[1]")
    await user.submit("a")
    await user.sees("a a")
    rival = user.group["Volumes"]["data"] | {"Source": f"{user.namespace}-shard[1]", "PerAlloc": False}
    user.group["Volumes"] = {"data": rival}
    user.job["ID"] = "rival"
    await user.submit("a", 1)
    await until(lambda: user.state.blocked_evals_by_job(user.namespace, "rival"))
    assert user.state.blocked_evals_by_job(user.namespace, "rival")[0].triggered_by == "queued-allocs"


async def full_node(user: User) -> None:
    user.use_fake_nodes(1)
    await user.deploy("a", 2, 4000)
    await user.submit("b", 2, 5000)
    await user.stop_first()
    await user.sees("a a", "running")
    await user.deploy("c", 3, 2000)


async def scaled_while_sick(user: User) -> None:
    await user.deploy("a", 3)
    await user.submit("sick", 3)
    await user.sees("a a sick", "failed")
    for count, releases in ((4, "a a a sick"), (3, "a a a"), (4, "a a a a"), (3, "a a a")):
        await user.scale(count)
        await user.sees(releases, "failed")


async def scaled_after_crashes(user: User, canary: int = 0) -> None:
    user.use_fake_nodes(2)
    user.update["Canary"] = canary
    await user.deploy("a")
    for memory in range(20, 29):
        await user.submit("bad", memory=memory)
    await user.sees("a a", "failed")
    await user.scale(4)
    await user.sees("a a a a", "failed")


async def scaled_after_rejection(user: User) -> None:
    user.use_fake_nodes(2)
    await user.deploy("a", 3)
    user.update["MinHealthyTime"] = 11 * SECOND
    await user.submit("b", 3)
    await user.sees("a a b", "running")
    await user.tell("fail")
    await user.scale(4)
    await user.sees("a a a b", "failed")


async def fewer_and_too_large(user: User) -> None:
    user.use_fake_nodes(2)
    await user.deploy("a", 4)
    await user.submit("b", 1, TOO_MUCH)
    await until(lambda: user.state.latest_deployment(*user.key).status_description.endswith("waits for capacity"))
    await user.sees("a a a a", "running")


async def stopped_and_emptied(user: User) -> None:
    user.use_fake_nodes(2)
    await user.deploy("a")
    await user.send("job/app", "DELETE")
    await user.deploy("b")
    await user.scale(0)
    await user.sees("")
    await user.scale(2)
    await user.sees("b b", "successful")


async def reverted(user: User, first_canaries: int, releases: str) -> None:
    user.use_fake_nodes(2)
    user.update["Canary"] = first_canaries
    await user.deploy("a")
    user.update["Canary"] = 2
    await user.submit("b")
    await user.sees("a a b b", "running")
    await until(lambda: user.state.latest_deployment(*user.key).task_groups["g"].healthy_allocs == 2)
    await user.tell("promote", All=True)
    await user.sees("b b", "successful")
    await user.send("job/app/revert", JobID="app", JobVersion=0)
    await user.sees(releases)


async def late_node(user: User, release: str) -> None:
    user.use_fake_nodes(3)
    user.group["Constraints"] = APART
    await user.mark_first_node("ineligible")
    await user.deploy("a")
    await user.submit(release, 3)
    await user.sees(f"{release} {release}", "failed")
    await user.stop_first()
    await user.sees(f"{release} {release}")
    await user.mark_first_node("eligible")
    await user.sees(f"{release} {release} {release}", "successful")


async def failed_move(user: User) -> None:
    user.use_fake_nodes(1)
    await user.deploy("a")
    user.job["Datacenters"] = ["elsewhere"]
    await user.submit("b")
    await user.sees("a a", "running")
    await user.tell("fail")
    await user.mark_first_node("ineligible")
    await user.stop_first()
    await user.sees("a")
    await user.mark_first_node("eligible")
    await user.sees("a a", "failed")


async def without_deployments(user: User) -> None:
    user.use_fake_nodes(2)
    user.update["MaxParallel"] = 0
    await user.submit("a")
    await user.sees("a a")
    await user.submit("b", memory=TOO_MUCH)
    await user.stop_first()
    await user.sees("a a")


async def system_job_lacks_volume(user: User) -> None:
    user.use_fake_nodes(2)
    user.job["Type"] = "system"
    await user.deploy("a", 1)
    user.group["Volumes"] = {"data": {"Name": "data", "Type": "host", "Source": "absent"}}
    await user.submit("b", 1)
    await user.sees("a a", "failed")


async def finished_shards(user: User) -> None:
    user.job["Type"] = "batch"
    await user.submit("shards", 3)
    await user.sees("shards")
    before = {alloc.id for alloc in user.state.allocs_by_job(*user.key)}
    user.job["Priority"] = 70
    await user.submit("shards", 3)
    for count in (1, 3, 2, 1, 2, 1, 2, 1, 3):
        await user.scale(count)
        await user.sees("shards")
        await user.send("system/gc")
    assert {alloc.id for alloc in user.state.allocs_by_job(*user.key)} == before


Case = Callable[[User], Awaitable[None]]
CASES: dict[str, Case] = {
    "port": partial(tight_update, Networks=PORT),
    "hosts": partial(tight_update, Constraints=APART),
    "racks": partial(tight_update, Constraints=[{"Operand": "distinct_property", "LTarget": "${attr.rack}"}]),
    "quota": partial(tight_update, quota=40),
    "parallel_quota": partial(tight_update, quota=40, parallel=2),
    "system_quota": partial(tight_update, kind="system", quota=40),
    "system_port": partial(tight_update, kind="system", Networks=PORT),
    "scaled_after_canary": partial(scaled_after_crashes, canary=1),
    "reverted": partial(reverted, first_canaries=0, releases="a a"),
    "reverted_with_canary": partial(reverted, first_canaries=1, releases="a b b"),
    "late_node": partial(late_node, release="a"),
    "late_node_for_release": partial(late_node, release="b"),
    **{
        case.__name__: case
        for case in (
            single_writer,
            full_node,
            scaled_while_sick,
            scaled_after_crashes,
            scaled_after_rejection,
            fewer_and_too_large,
            stopped_and_emptied,
            failed_move,
            without_deployments,
            system_job_lacks_volume,
        )
    },
}


async def play(case: Case, user: User) -> None:
    await user.send("namespace", Name=user.namespace)
    try:
        await case(user)
    except Exception as error:
        error.add_note(f"{user.namespace} has {user.view()}")
        raise


@pytest.mark.slow
@pytest.mark.parametrize(
    "cases",
    [
        pytest.param({"volumes": shards_on_one_node, "batch": finished_shards}, id="quick"),
        pytest.param(CASES, id="with-deadlines", marks=pytest.mark.extended),
    ],
)
async def test_cases_side_by_side(tmp_path: Path, cases: dict[str, Case]) -> None:
    settings = FakeNodeSettings(actor="fleet", servers=("server-1",), size=3 * len(cases))
    async with (
        local_cluster(tmp_path, http=True, schedulers=2) as cluster,
        aiohttp.ClientSession(cluster.address) as http,
    ):
        agent = open_fake_nodes(settings, cluster.peers.seen_from(settings.actor))
        try:
            await until(lambda: sum(node.is_ready for node in cluster.server.state().nodes()) > settings.size)
            free = iter([node for node in cluster.server.state().nodes() if node.name != "n1"])
            async with asyncio.TaskGroup() as tasks:
                for name, case in cases.items():
                    tasks.create_task(play(case, User(name, cluster, http, free)))
        finally:
            await agent.close()
