"""Flags whose effect needs several servers, a second region, a new cluster, a GPU or a server's files."""

from __future__ import annotations

import asyncio
import json
import tarfile
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from orch.cli.checks import gpu_doctor
from orch.server.server import Server
from tests.cli.data_directory import server  # noqa: F401
from tests.support.cli import Ran, Run
from tests.support.cluster import local_cluster, until
from tests.support.regions import local_regions
from tests.support.wait import TIMEOUT

pytestmark = pytest.mark.extended
Command = Callable[..., Awaitable[Ran]]


@pytest.fixture
def orch(run: Run) -> Command:
    """Runs a command on a thread, because the cluster needs the test's event loop."""
    return lambda *words: asyncio.to_thread(run, *words)


async def test_peers(orch: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def peers() -> dict[str, list[str]]:
        """The address, state and vote of each peer ID."""
        lines = (await orch("operator", "raft", "list-peers")).out.splitlines()[1:]
        return {words[1]: words[2:5] for words in map(str.split, lines)}

    async with local_cluster(tmp_path, servers=3, nodes=0, http=True) as cluster:
        monkeypatch.setenv("ORCH_ADDR", cluster.address)
        shared = await orch("operator", "raft", "transfer-leadership", "-peer-address", (await peers())["2"][0])
        assert shared.code == 1 and "several servers have the address" in shared.err
        for wanted in (2, 3):
            cluster.servers[wanted].settings = {**cluster.servers[wanted].settings, "http_port": 4646 + wanted}
            address = (await peers())[str(wanted)][0]
            done = await orch("operator", "raft", "transfer-leadership", "-peer-address", address)
            assert done.code == 0, (done, await peers())
            await until(lambda wanted=wanted: cluster.servers[wanted].replica.is_leader)
        assert (await orch("operator", "raft", "transfer-leadership", "-peer-id", "1")).code == 0
        await until(lambda: cluster.servers[1].replica.is_leader)

        assert (await orch("operator", "autopilot", "set-config", "-server-stabilization-time=0s")).code == 0
        assert (await orch("operator", "raft", "add-peer", "-host=h4", "-non-voting")).code == 0
        assert (await orch("operator", "raft", "add-peer", "-host=h5")).code == 0
        reader, voter = sorted((await peers()).keys() - {"1", "2", "3"}, key=int)
        async with asyncio.timeout(TIMEOUT):
            while (await peers())[voter][-1] != "true":  # autopilot has had its turn
                await asyncio.sleep(0.2)  # the pause between two polls
        assert (await peers())[reader][2] == "false"
        assert (await orch("operator", "raft", "promote-peer", f"-peer-id={reader}")).code == 0
        assert (await peers())[reader][2] == "true"

        by_address = await orch("operator", "raft", "remove-peer", "-peer-address", (await peers())[voter][0])
        assert by_address.code == 1 and "by its ID instead of its address" in by_address.err
        assert (await orch("operator", "raft", "remove-peer", f"-peer-id={voter}")).code == 0
        assert (await orch("operator", "raft", "remove-peer", f"-peer-id={reader}")).code == 0
        assert sorted(await peers()) == ["1", "2", "3"]


async def test_stale_commands_need_no_leader(orch: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, http=True) as cluster:
        monkeypatch.setenv("ORCH_ADDR", cluster.address)
        monkeypatch.chdir(tmp_path)
        await until(lambda: cluster.servers[1].state().cluster_id)
        for number in (2, 3):
            await cluster.end_server(number)
        await until(lambda: not cluster.servers[1].replica.leader)
        assert (await orch("operator", "raft", "list-peers", "-stale")).code == 0
        assert (await orch("operator", "snapshot", "save", "-stale", "saved")).code == 0
        assert (await orch("operator", "debug", "-stale", "-output=debug")).code == 0
        with tarfile.open("debug") as archive:
            (jobs,) = (archive.extractfile(one) for one in archive if one.name.endswith("/jobs.json"))
            assert jobs is not None and json.load(jobs) == []
        assert (await orch("operator", "snapshot", "save", "other")).code == 1


async def test_bootstrap_join_and_leave(orch: Command, tmp_path: Path) -> None:
    options = {"acl_enabled": "1", "authoritative_region": "eu"}
    async with local_regions(tmp_path) as world:
        await asyncio.gather(world.start("eu", options=options), world.start("us", options=options))
        eu, us = (f"-address={world[name].address}" for name in ("eu", "us"))
        token = "-token=" + json.loads((await orch("acl", "bootstrap", eu, "-json")).out)["SecretID"]
        other = (await orch("acl", "bootstrap", us, "-t", "{{.SecretID}}")).out.strip()
        assert (await orch("server", "join", eu, token, world.api("us"))).code == 1
        assert (await orch("server", "join", eu, token, "-peer-token", other, world.api("us"))).code == 0
        assert " us" in (await orch("server", "members", eu, token)).out
        assert (await orch("server", "force-leave", eu, token, "-prune", "us")).code == 0
        assert " us" not in (await orch("server", "members", eu, token)).out


def test_raft_logs_are_indented(run: Run, server: str) -> None:  # noqa: F811
    indented = '"Index": 1,\n'
    assert indented not in run("operator", "raft", "logs", server).out
    assert indented in run("operator", "raft", "logs", "-pretty", server).out


def test_doctor(run: Run, address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none")
    monkeypatch.setattr("orch.cluster.connection.known_address", lambda: "")  # the host may have another test's Ray
    plain = run("doctor", "-data-dir", str(tmp_path)).out
    assert f"free at {tmp_path}" in plain and "NVIDIA" not in plain
    assert "no ready node has a healthy NVIDIA GPU" in run("doctor", "-gpu").out
    # An image is used only on a node with a GPU and a container driver.
    monkeypatch.setattr(gpu_doctor, "check_gpus", lambda _, image: [(True, f"checked with {image}")])
    assert "checked with own:1" in run("doctor", "-gpu", "-gpu-image=own:1").out
    monkeypatch.setattr("orch.cli.checks.gang_doctor.check_gang", lambda _, image, pip: [(True, f"installed {pip}")])
    assert "installed ['torch']" in run("doctor", "-gpu", "-gpu-pip=torch").out
    (tmp_path / "firewall-cmd").write_text('#!/bin/sh\n[ "$1" = --state ] && echo running || echo public\n')
    (tmp_path / "firewall-cmd").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "--zone=trusted --add-interface=orch0" in run("doctor").out


def test_the_simulator_starts_at_the_first_seed_and_stops_at_its_budget(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    from orch.sim import hunt

    real, calls = hunt.hunt, []

    def recorded(kind, seeds, *, limit_s):
        calls.append((first := next(seeds), limit_s))
        return real(kind, [first], limit_s=limit_s)

    monkeypatch.setattr(hunt, "hunt", recorded)
    assert run("sim", "-world=raft", "-first=7", "-seconds=9").out.startswith("1 runs") and calls == [(7, 9)]


async def test_members_has_one_leader_if_all_apis_have_one_address(orch, tmp_path, monkeypatch):
    facts_of = Server.facts_of

    async def on_own_loopback(self, server_id):
        return replace(await facts_of(self, server_id), address="127.0.0.1:4646")

    monkeypatch.setattr(Server, "facts_of", on_own_loopback)
    async with local_cluster(tmp_path, servers=3, nodes=0, http=True) as cluster:
        listed = json.loads((await orch("server", "members", "-json", f"-address={cluster.address}")).out)
    assert sorted(one["Tags"]["Leader"] for one in listed) == ["false", "false", "true"]
