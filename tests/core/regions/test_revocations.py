"""No join or restore brings back a token that a region knows as revoked."""

from __future__ import annotations

import asyncio
from random import Random

import pytest

from orch.cli.main import main
from orch.cluster.changes import Changes, apply
from orch.config.files import Setting
from orch.core.operations import Context
from orch.core.operations.acl import DeleteToken
from orch.core.regions.restoring import restore_effects
from orch.core.state.rows.tables import Tables
from orch.core.state.run_data import named_data
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.revocations import commands_to_store, revocations
from orch.model.serving.endpoints import EndpointToken
from orch.model.values import DAY
from orch.sdk.client.sync_client import Client
from orch.sdk.cluster import Cluster
from orch.sim.checkers import Violation
from orch.sim.regions.mutants import REGIONS_MUTANTS
from orch.sim.regions.tokens import Tokens
from tests.core.regions.stores import cluster, token, write
from tests.core.regions.support import eventually, ok
from tests.support.cluster import until
from tests.support.regions import local_regions

OPTIONS = {"acl_enabled": "1", "authoritative_region": "eu"}
GLOBAL = {"Type": "management", "Global": True}


def revoke(store, accessor, now=0):
    return write(store, *DeleteToken(accessor_id=accessor).decide(store.snapshot(), Context(now=now, ids=str)).commands)


@pytest.mark.parametrize("is_global", [False, True])
def test_a_deleted_token_leaves_a_record(is_global):
    state = revoke(cluster("eu", token("a", is_global=is_global)), "a").snapshot()
    assert [record.accessor_id for record in revocations(state)] == ["a"]


def test_a_record_spares_a_later_upload_and_ends_after_the_expiry():
    store = revoke(cluster("eu", token("a", create_time=1, expiration_time=DAY), token("b")), "a")
    records = revocations(store.snapshot())
    other = cluster("eu", token("a", create_time=2))
    assert write(other, *commands_to_store(other.snapshot(), records, now=0)).snapshot().acl_token("a")
    assert [one.accessor_id for one in revocations(revoke(store, "b", now=3 * DAY).snapshot())] == ["b"]
    assert not commands_to_store(store.snapshot(), records, now=3 * DAY)


def test_a_restore_names_the_deleted_tokens_that_have_no_record():
    def effects(state, earlier):
        return list(restore_effects(state, earlier, "eu", is_authoritative=False, now=2 * DAY))

    earlier = cluster("eu", token("member", is_global=False), token("expired", expiration_time=DAY), token("kept"))
    [line] = effects(cluster("eu", token("kept")).snapshot(), earlier.snapshot())
    assert "member" in line and "works again" in line
    assert not effects(cluster("other").snapshot(), earlier.snapshot())
    tables = Tables()
    tables.endpoint_tokens.put(EndpointToken(namespace="team", job_id="chat", name="laptop", digest="00"))
    [line] = effects(Snapshot(Tables(), 1), Snapshot(tables, 1))
    assert 'token "laptop" of endpoint "chat"' in line


@pytest.mark.parametrize("mutant", [one for one in REGIONS_MUTANTS if "revo" in one.name], ids=lambda one: one.name)
def test_the_simulation_finds_a_revived_token(mutant):
    with mutant.planted(), pytest.raises(Violation, match="revoked tokens"):
        for seed in range(300):
            Tokens(Random(seed), lambda *_: None).run()


def test_a_flag_that_a_hosts_file_overrides_gives_a_warning():
    def warnings(key, flag, own):
        flags = {key: Setting(value=flag, source="flag -some-flag")}
        hosts = {name: {key: Setting(value=own, source="/etc/orch/a.hcl:3")} for name in "ab"}
        return apply({}, {}, Changes(flags=flags), {**hosts, "c": {}})[1]

    assert warnings("server_option.authoritative_region", "us", "eu") == [
        '-some-flag has no effect on host a and 1 more: /etc/orch/a.hcl:3 sets authoritative_region to "eu"; '
        "change the setting there"
    ]
    assert not warnings("option.driver.raw_exec.enable", "1", "true")
    assert "hidden" not in warnings("server_option.acl.replication_token", "new", "hidden")[0]


def test_an_unset_that_a_hosts_file_overrides_gives_a_warning():
    stored = {"meta.rack": Setting(value="r1", source="flag -meta")}
    hosts = {name: {"meta.rack": Setting(value="r2", source="/etc/orch/a.hcl:3")} for name in "ab"}
    warning = "-unset meta has no effect on host a and 1 more: remove the setting from /etc/orch/a.hcl:3"
    assert apply(stored, {}, Changes(unset=("meta",)), {"c": {}, **hosts}) == ({}, [warning])
    assert apply(stored, {}, Changes(unset=("meta",)), {"c": {}}) == ({}, [])


def to(world, name, secret):
    return f"-address={world[name].address}", f"-token={secret}"


async def federate(world):
    """Returns the secret of the bootstrap token, and a second global token."""
    await asyncio.gather(world.start("eu", options=OPTIONS), world.start("us", options=OPTIONS))
    root = (await ok(world, "eu", "PUT", "/v1/acl/bootstrap"))["SecretID"]
    leaked = await ok(world, "eu", "PUT", "/v1/acl/token", {**GLOBAL, "Name": "leaked"}, root)
    await world.join("us", "eu", root)
    await until(lambda: world["us"].server.state().acl_token(leaked["AccessorID"]))
    return root, leaked


async def is_rejected_everywhere(world, leaked):
    replies = [await world.http(name, "GET", "/v1/acl/tokens", token=leaked["SecretID"]) for name in ("eu", "us")]
    return [reply.status for reply in replies] == [403, 403]


@pytest.mark.parametrize("authority", ["eu", pytest.param("us", marks=pytest.mark.slow)])
async def test_a_region_that_returns_loses_the_tokens_that_were_revoked_meanwhile(tmp_path, authority):
    async with local_regions(tmp_path) as world:
        root, leaked = await federate(world)
        world.cut("eu", "us")
        assert await asyncio.to_thread(main, ["server", "force-leave", *to(world, "us", root), "eu"]) == 0
        await until(lambda: not world["us"].server.state().rows("federation")["state"].is_following)
        await ok(world, "us", "DELETE", f"/v1/acl/token/{leaked['AccessorID']}", token=root)
        for name in ("eu", "us") if authority == "us" else ():
            world.options[name]["authoritative_region"] = authority
            await world.restart(name)
        world.heal()
        await until(lambda: not world["eu"].server.regions.peers())

        warnings = await world.join("us", "eu", root)
        assert [line for line in warnings if "leaked" in line] == [
            f'ACL token "leaked" ({leaked["AccessorID"]}) was revoked in region "us", and is deleted in "eu"'
        ]
        assert not world["us"].server.state().acl_token(leaked["AccessorID"])
        await until(world["us" if authority == "eu" else "eu"].server.regions.source)
        await eventually(lambda: is_rejected_everywhere(world, leaked))


async def test_a_restore_names_what_followers_lose_and_keeps_revocations(tmp_path, capsys):
    async with local_regions(tmp_path) as world:
        root, leaked = await federate(world)

        async def operator(kind, verb, *words):
            code = await asyncio.to_thread(main, ["operator", kind, verb, *to(world, "eu", root), *words])
            warnings = capsys.readouterr().err
            assert code == 0, warnings
            return warnings

        for kind in ("backup", "snapshot"):
            await operator(kind, "save", str(tmp_path / kind))
        await ok(world, "eu", "DELETE", f"/v1/acl/token/{leaked['AccessorID']}", token=root)
        newer = await ok(world, "eu", "PUT", "/v1/acl/token", {**GLOBAL, "Name": "newer"}, root)
        await ok(world, "eu", "PUT", "/v1/namespace", {"Name": "team"}, root)
        await until(lambda: world["us"].server.state().namespace("team"))
        assert revocations(world["us"].server.state())

        for kind in ("backup", "snapshot"):
            preview = await operator(kind, "restore", "-dry-run", str(tmp_path / kind))
            assert "a follower deletes a namespace together with the outputs and checkpoints" in preview
            assert preview.splitlines()[:4] == [
                f'ACL token "leaked" ({leaked["AccessorID"]}) is in the snapshot, but stays revoked',
                'This region is authoritative, so the restore also changes its followers among "us":',
                '  * namespace "team" is not in the snapshot, and will be deleted',
                f'  * ACL token "newer" ({newer["AccessorID"]}) is not in the snapshot, and will be deleted',
            ]
        await operator("backup", "restore", str(tmp_path / "backup"))
        assert await is_rejected_everywhere(world, leaked)
        await until(lambda: not world["us"].server.state().namespace("team"))
        assert await is_rejected_everywhere(world, leaked)


@pytest.mark.slow
async def test_a_follower_keeps_its_named_data_through_a_restore_and_a_deletion(tmp_path):
    async with local_regions(tmp_path) as world:
        root, _ = await federate(world)
        state = world["us"].server.state

        async def snapshot(verb):
            words = ["operator", "snapshot", verb, *to(world, "eu", root), str(tmp_path / "saved")]
            assert await asyncio.to_thread(main, words) == 0

        await snapshot("save")
        for name in ("team", "unused"):
            await ok(world, "eu", "PUT", "/v1/namespace", {"Name": name}, root)
        await until(lambda: state().namespace("unused"))
        (tmp_path / "weights").write_text("the only copy")
        team = Cluster(Client(world["us"].address, root, namespace="team"))
        await asyncio.to_thread(team.data.put, "model", tmp_path / "weights")
        await snapshot("restore")
        await until(lambda: not state().namespace("unused"))
        assert ("team", "model") in named_data.names(state())

        await ok(world, "eu", "PUT", "/v1/namespace", {"Name": "team"}, root)
        reply = await world.http("eu", "DELETE", "/v1/namespace/team", token=root)
        assert reply.text == 'namespace "team" has named data in region "us"'
