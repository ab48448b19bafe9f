"""The leader names what is wrong with a server, and `orch status` prints the same sentences."""

import asyncio
import logging
import time
from contextlib import suppress
from pathlib import Path

import pytest
from msgspec.structs import replace

from orch.actors.wiring.duties import measure_vitals, start_duties
from orch.cli.main import main
from orch.common.protocols.status import ServerFacts, ServerHealth, Vitals
from orch.common.tasks import end_tasks
from orch.core.raft import disk_speed
from orch.core.raft.config import StorageState
from orch.core.raft.log import RaftLog
from orch.core.raft.messages import Message, MessageKind
from orch.model.command import ACLPolicyDelete
from orch.model.errors import OrchError
from orch.model.nodes.disk_speed import DiskSpeed
from orch.model.values import DAY, MINUTE, SECOND
from orch.server.consensus.lost_entries import LostEntries
from orch.server.consensus.server_status import tick_seconds
from orch.server.leader import findings as module
from orch.server.leader.findings import GIB, FindingLog, findings, node_findings
from tests.support.asking import ask
from tests.support.certificates import SERVER, make, server_options
from tests.support.cluster import local_cluster, until
from tests.support.disk import small_disk
from tests.support.wait import TIMEOUT

NOW = 20_000 * DAY


def judged(is_healthy=True, since=NOW - MINUTE, **facts):
    """The findings for three servers, of which the last has these facts."""
    servers = [
        ServerFacts(id=number, host=f"h{number}", is_leader=number == 1, last_index=1510) for number in (1, 2, 3)
    ]
    health = [ServerHealth(facts=one, is_healthy=True) for one in servers[:2]]
    health.append(ServerHealth(facts=replace(servers[2], **facts), is_healthy=is_healthy, stable_since=since))
    return findings(health, int(is_healthy), now=NOW)


@pytest.mark.parametrize(
    ("machines", "expected"),
    [
        ("a", "the only voting server runs on a: the cluster stops with that host, which has the only copy of jobs"),
        ("a +b", "the only voting server runs on a: the loss of that host stops all writes"),
        ("a b", "there are only 2 voting servers: the loss of either stops all writes"),
        ("a b b", "2 of 3 voting servers run on b: the loss of that host stops all writes"),
        ("a a a", "3 of 3 voting servers run on a: the cluster stops with that host, which has the only copy"),
        ("a a b c", "2 of 4 voting servers run on a: the loss of that host stops all writes"),
        ("a b c", ""),
        ("a a b b c", ""),
        ("127.0.0.1", ""),
    ],
)
def test_a_finding_says_what_the_loss_of_one_host_costs(machines, expected):
    """A `+` marks a non-voter."""
    servers = [
        ServerFacts(id=number, watched_at=f"{name.lstrip('+')}:{number}", is_voter=name[0] != "+")
        for number, name in enumerate(machines.split(), 1)
    ]
    found = findings([ServerHealth(facts=one, is_healthy=True) for one in servers], 0, now=NOW)
    shown = [(one.kind, one.is_critical, one.message[: len(expected)]) for one in found]
    assert shown == [("redundancy", False, expected)] * bool(expected)


def test_an_unhealthy_server_is_named_with_the_remaining_tolerance():
    assert not judged() and not judged(is_healthy=False, since=NOW - SECOND)
    assert [one.message for one in judged(is_healthy=False, last_index=52)] == [
        "server 3 on h3 has lagged behind the leader for 1m0s: its log ends at entry 52, 1458 behind the leader's",
        "2 of 3 voters are healthy: one more failure stops all writes",
    ]


@pytest.mark.parametrize(
    ("free", "size", "is_low"), [(1, 4, True), (3, 4, False), (9, 100, True), (11, 100, False), (60, 8000, False)]
)
def test_a_nearly_full_disk(free, size, is_low):
    assert [one.kind for one in judged(vitals=Vitals(disk_free=free * GIB, disk_size=size * GIB))] == ["disk"] * is_low


@pytest.mark.parametrize(("days", "critical"), [(15, []), (13, [False]), (-1, [True])])
def test_a_certificate_that_expires(days, critical):
    vitals = Vitals(certificate_file="/a.pem", certificate_expiry=NOW + days * DAY)
    assert [one.is_critical for one in judged(vitals=vitals)] == critical


@pytest.mark.parametrize(("voters", "slow"), [((1, 2, 3), [3]), ((1, 3), [])])
def test_a_slow_disk_is_named_if_a_quorum_of_the_voters_is_much_faster(voters, slow):
    speeds = {1: DiskSpeed(slowest=0.002), 2: DiskSpeed(slowest=0.004), 3: DiskSpeed(slow=1.5, slowest=2)}
    servers = [ServerFacts(id=number, is_voter=number in voters, disk_speed=speeds[number]) for number in speeds]
    found = findings([ServerHealth(facts=facts, is_healthy=True) for facts in servers], 1, now=NOW)
    assert [(one.kind, one.server) for one in found] == [("slow_disk", server) for server in slow]
    assert all(one.message.endswith("at least 1.5 s, and at most 2 ms on server 1") for one in found)


def test_a_lasting_finding_is_logged_once_and_so_is_its_end(caplog):
    caplog.set_level(logging.INFO, "orch.membership")
    finding_log = FindingLog()
    for second in (*range(10), *range(20, 200)):
        finding_log.observe(judged(trouble="odd") if second not in (9, 199) else (), now=second * SECOND)
    logged = [one.getMessage() for one in caplog.records if "odd" in one.getMessage()]
    assert logged == ["server 3: odd", "no longer true: server 3: odd"]


async def finding(cluster, kind):
    while True:
        if listed := [one for one in (await cluster.server.group_health()).findings if one.kind == kind]:
            return listed[0]
        await asyncio.sleep(0.05)


async def test_a_server_measures_its_disk_and_its_certificate(tmp_path):
    make(tmp_path, "-server", "-days", "3")
    with small_disk(tmp_path / "server-1", 200):
        async with local_cluster(
            tmp_path, nodes=0, schedulers=0, http=True, server_options=server_options(tmp_path)
        ) as cluster:
            start_duties(cluster.server, [measure_vitals])
            assert "of 0.2 GiB are free" in (await finding(cluster, "disk")).message
            assert f"{SERVER}.pem of server 1 on h1 expires on" in (await finding(cluster, "certificate")).message


async def test_a_server_names_the_expiring_certificate_of_ray(tmp_path, monkeypatch):
    make(tmp_path, "-server", "-days", "3")
    monkeypatch.setenv("RAY_USE_TLS", "1")
    monkeypatch.setenv("RAY_TLS_SERVER_CERT", str(tmp_path / f"{SERVER}.pem"))
    monkeypatch.setenv("RAY_TLS_CA_CERT", str(tmp_path / "nomad-agent-ca.pem"))
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        start_duties(cluster.server, [measure_vitals])
        message = (await finding(cluster, "certificate")).message
    assert f"{SERVER}.pem of server 1 on h1 expires on" in message and "restart Ray" in message


async def test_the_leader_names_the_expiring_certificate_of_ray_on_a_host_without_a_server(tmp_path, monkeypatch):
    make(tmp_path, "-server", "-days", "3")
    monkeypatch.setenv("RAY_USE_TLS", "1")
    monkeypatch.setenv("RAY_TLS_SERVER_CERT", str(tmp_path / f"{SERVER}.pem"))
    monkeypatch.setattr("orch.server.leader.membership.NODES_PERIOD", 0)
    async with local_cluster(tmp_path, schedulers=0) as cluster:
        named = await finding(cluster, "certificate")
        nodes, now = list(cluster.server.state().nodes()), cluster.server.clock.now()
    assert "needs renewal on n1; the first expires on" in named.message and not named.is_critical
    assert node_findings(nodes, (), now=now + 4 * DAY)[0].is_critical
    assert not node_findings(nodes, (), now=now - 12 * DAY) and not node_findings(nodes, {"n1"}, now=now)


async def test_status_names_a_dead_server_with_and_without_a_leader(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr(module, "GRACE", SECOND)
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0, http=True) as cluster:
        monkeypatch.setenv("ORCH_ADDR", cluster.address)
        await cluster.end_server(3)
        printed = ""
        while "is down" not in printed or "2 of 3 voters are healthy: one more failure" not in printed:
            await asyncio.to_thread(main, ("status",))
            printed = capfd.readouterr().err
            await asyncio.sleep(0.2)
        assert "server 3" in printed
        await cluster.end_server(2)
        await until(lambda: not cluster.servers[1].replica.leader)
        assert await asyncio.to_thread(main, ("status",)) != 0
        assert "server-2.global is down, and there is no leader" in capfd.readouterr().err


async def test_a_follower_with_a_truncated_log_catches_up_without_a_traceback(tmp_path, caplog):
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        victim = next(number for number, server in cluster.servers.items() if server is not cluster.server)
        for number in range(20):
            await ask(cluster.server, "namespace.upsert", {"Namespace": {"Name": f"n{number}"}})
        await until(lambda: cluster.servers[victim].state().namespace("n19"))
        await cluster.end_server(victim)
        segment = min(Path(cluster.server_dir(victim), "log").glob("*.log"))
        content = segment.read_bytes().rstrip(b"\0")
        segment.write_bytes(content[: len(content) * 2 // 3])

        restarted = cluster.start_server(victim)
        assert restarted.replica.core.status().last < cluster.server.replica.core.status().commit
        await until(lambda: restarted.state().namespace("n19"))
        await ask(cluster.server, "namespace.upsert", {"Namespace": {"Name": "after"}})
        await until(lambda: restarted.state().namespace("after") and not restarted.replica.lost_entries.term)
        assert all(restarted.state().namespace(f"n{number}") for number in range(20))
    assert not [one for one in caplog.records if one.exc_info]
    assert caplog.text.count("its disk has lost Raft entries") <= 1  # none after a chance election


def test_a_server_with_lost_entries_elects_only_a_server_that_has_them():
    guard = LostEntries(RaftLog(StorageState(), max_apply_bytes=1 << 20))

    def admits(kind, **fields):
        return guard.admits(Message(kind, to=3, sender=1, **fields))

    assert admits(MessageKind.HEARTBEAT, term=4) and not guard.trouble
    assert not admits(MessageKind.HEARTBEAT, term=4, commit=100) and "acknowledged entry 100" in guard.trouble
    assert not admits(MessageKind.APPEND, term=4) and admits(MessageKind.APPEND, term=5)
    for kind in (MessageKind.VOTE, MessageKind.PRE_VOTE):
        assert admits(kind, term=5, log_term=4, index=100)
        assert not admits(kind, term=5, log_term=4, index=99) and not admits(kind, term=5, log_term=3, index=200)
    for kind in (MessageKind.PRE_VOTE_REPLY, MessageKind.VOTE_REPLY, MessageKind.TIMEOUT_NOW):
        assert not admits(kind, term=5)


@pytest.mark.slow
async def test_a_leader_with_a_slow_disk_hands_over_and_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_speed, "SLOW_TOTAL", 1.0)
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        slow = cluster.server
        sync = slow.replica._log.sync
        monkeypatch.setattr(slow.replica._log, "sync", lambda: (time.sleep(0.8), sync()))
        for other in set(cluster.servers.values()) - {slow}:  # whatever else uses this host's disk
            monkeypatch.setattr(other.replica.disk.sync_times, "speed", lambda _: disk_speed.DiskSpeed(slowest=0.002))

        async def write():
            while True:
                with suppress(OrchError):
                    await cluster.server.replica.propose(ACLPolicyDelete(names=("none",)))
                await asyncio.sleep(0.05)

        writes = asyncio.create_task(write())
        try:
            await until(lambda: slow.replica.leader not in (0, slow.id))
            named = await finding(cluster, "slow_disk")
        finally:
            await end_tasks([writes])
        assert named.server == slow.id and "is slow: a sync takes at least" in named.message


@pytest.mark.slow
async def test_a_slow_disk_is_noticed_with_long_ticks(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_speed, "SLOW_TOTAL", 1.0)
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster, asyncio.timeout(TIMEOUT):
        replica = cluster.server.replica
        replica.tick_seconds = tick_seconds({"raft_multiplier": "5"})
        sync = replica._log.sync
        monkeypatch.setattr(replica._log, "sync", lambda: (time.sleep(0.7), sync()))
        while not (slow := replica.disk.sync_times.speed(replica.ticked_at).slow):
            await replica.propose(ACLPolicyDelete(names=("none",)))
        assert slow >= disk_speed.SLOW_SYNC
