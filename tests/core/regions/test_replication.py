"""Replication from the authoritative region, with ACLs enabled."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from tests.core.regions.support import eventually, ok
from tests.support.cluster import until
from tests.support.regions import FederatedRegions, local_regions

pytestmark = pytest.mark.slow

OPTIONS = {"acl_enabled": "1", "authoritative_region": "eu"}
READER = {"Name": "reader", "Rules": 'namespace "*" { policy = "read" }'}
PUBLIC_KEY_URL = "https://issuer.invalid/keys"


async def status_of(world: FederatedRegions, name: str, token: str) -> Any:
    return await ok(world, name, "GET", "/v1/operator/federation", token=token)


async def test_objects_replicate_and_a_partitioned_region_catches_up(tmp_path: Path) -> None:
    async with local_regions(tmp_path) as world:
        await asyncio.gather(world.start("eu", options=OPTIONS), world.start("us", options=OPTIONS))
        root = (await ok(world, "eu", "PUT", "/v1/acl/bootstrap"))["SecretID"]
        join = f"/v1/agent/join?address={world.api('eu')}"
        assert "needs a management token" in (await ok(world, "us", "PUT", join))["error"]
        assert await ok(world, "us", "PUT", join, token=root) == {"error": "", "num_joined": 1, "warning": ""}
        await until(world["us"].server.regions.source)
        assert "already done" in (await world.http("us", "PUT", "/v1/acl/bootstrap")).text
        assert (await world.http("us", "PUT", join)).status == 403
        reader = await _write_every_kind_in_the_follower(world, root)
        local = await _local_tokens_stay_local(world, root)
        await _partition(world, root, reader, local)
        await _namespace_in_use_is_retained(world, root)


async def _write_every_kind_in_the_follower(world: FederatedRegions, root: str) -> Any:
    async def put(path: str, body: Any) -> Any:
        return await ok(world, "us", "PUT", f"/v1/{path}", body, root)

    limits = [{"Region": name, "RegionLimit": {"CPU": cpu}} for name, cpu in (("eu", 100), ("us", 200))]
    await put("quota", {"Name": "q", "Limits": limits})
    await put("namespace", {"Name": "team", "Quota": "q"})
    await put("node/pools", {"Name": "gpu"})
    await put("acl/policy/reader", READER)
    await put("acl/role", {"Name": "readers", "Policies": [{"Name": "reader"}]})
    method = {"Name": "ci", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
    await put("acl/auth-method", {**method, "Config": {"JWKSURL": PUBLIC_KEY_URL, "BoundAudiences": ["orch"]}})
    await put("acl/binding-rule", {"AuthMethod": "ci", "BindType": "role", "BindName": "readers"})
    reader = await put("acl/token", {"Type": "client", "Roles": [{"Name": "readers"}], "Global": True})
    await until(lambda: world["us"].server.state().acl_token(reader["AccessorID"]))
    sizes = {"quota_specs": 1, "namespaces": 2, "node_pools": 3, "acl_policy": 1, "acl_roles": 1, "acl_token": 2}
    for table, size in {**sizes, "acl_auth_methods": 1, "acl_binding_rules": 1}.items():
        eu, us = (set(world[name].server.state().rows(table)) for name in ("eu", "us"))
        assert eu == us and len(us) == size, table
    assert world["us"].server.state().rows("quota_specs")["q"].local_limit.region == "us"
    assert await ok(world, "eu", "GET", "/v1/jobs?region=us", token=reader["SecretID"]) == []
    assert (await world.http("eu", "GET", "/v1/nodes?region=us", token=reader["SecretID"])).status == 403
    return reader


async def _local_tokens_stay_local(world: FederatedRegions, root: str) -> str:
    local = str((await ok(world, "us", "PUT", "/v1/acl/token", {"Type": "management"}, root))["SecretID"])
    assert await ok(world, "eu", "GET", "/v1/jobs?region=us", token=local) == []
    assert (await world.http("us", "GET", "/v1/jobs?region=eu", token=local)).status == 403
    denied = await world.http("us", "PUT", "/v1/namespace", {"Name": "x"}, token=local)
    assert denied.status == 403 and "Use a global token" in denied.text
    return local


async def _partition(world: FederatedRegions, root: str, reader: Any, local: str) -> None:
    world.cut("eu", "us")
    await ok(world, "eu", "DELETE", f"/v1/acl/token/{reader['AccessorID']}", token=root)
    await world.restart("us")
    assert await ok(world, "us", "GET", "/v1/jobs", token=reader["SecretID"]) == []
    await ok(world, "us", "PUT", "/v1/acl/token", {"Type": "management"}, root)
    failed = await world.http("us", "PUT", "/v1/namespace", {"Name": "x"}, token=root)
    assert failed.status == 502 and 'region "eu" is unreachable' in failed.text
    await until(lambda: (world["us"].server.regions.duties.lag() or 0) > 1)
    world.heal()
    await until(lambda: not world["us"].server.state().acl_token(reader["AccessorID"]))
    assert (await world.http("us", "GET", "/v1/jobs", token=reader["SecretID"])).status == 403
    await until(lambda: world["us"].server.regions.duties.lag() == 0)
    assert (await status_of(world, "us", local))["Replication"]["IsFollowing"]


async def _namespace_in_use_is_retained(world: FederatedRegions, root: str) -> None:
    await ok(world, "us", "PUT", "/v1/var/v?namespace=team", {"Items": {"k": "v"}}, root)
    await until(lambda: not world["eu"].server.regions.duties.peers["us"].error)
    in_use = await world.http("us", "DELETE", "/v1/namespace/team", token=root)
    assert (in_use.status, in_use.text) == (500, 'namespace "team" has variables in region "us"')
    world.cut("eu", "us")
    await ok(world, "eu", "DELETE", "/v1/namespace/team", token=root)
    await ok(world, "eu", "DELETE", "/v1/quota/q", token=root)
    world.heal()

    async def is_reported() -> bool:
        retained = (await status_of(world, "us", root))["Replication"]["Retained"]
        return bool(retained == ['namespace "team" has variables', 'quota "q" has namespaces'])

    await eventually(is_reported)
    await ok(world, "us", "DELETE", "/v1/var/v?namespace=team", token=root)
    await until(lambda: not world["us"].server.state().rows("quota_specs"))
    assert world["us"].server.state().namespace("team") is None


async def test_a_join_lists_conflicts_and_keeps_the_regions_own_tokens(tmp_path: Path) -> None:
    async with local_regions(tmp_path) as world:
        await asyncio.gather(world.start("eu", options=OPTIONS), world.start("us", options=OPTIONS))
        roots = {name: (await ok(world, name, "PUT", "/v1/acl/bootstrap"))["SecretID"] for name in ("eu", "us")}
        await ok(world, "us", "PUT", "/v1/acl/policy/reader", READER, roots["us"])
        await ok(world, "us", "PUT", "/v1/namespace", {"Name": "team"}, roots["us"])

        async def join(name: str, other: str) -> Any:
            target = f"/v1/agent/join?address={world.api(other)}"
            return await ok(world, name, "PUT", target, {"PeerToken": roots[other]}, roots[name])

        for name, other in (("eu", "us"), ("us", "eu")):
            error = (await join(name, other))["error"]
            assert 'ACL policy "reader" does not exist' in error and 'namespace "team" does not exist' in error
        for cluster in world.clusters.values():
            assert not cluster.server.state().rows("regions") and not cluster.server.state().rows("federation")
        await ok(world, "eu", "PUT", "/v1/acl/policy/reader", READER, roots["eu"])
        await ok(world, "eu", "PUT", "/v1/namespace", {"Name": "team"}, roots["eu"])
        assert 'becomes a local token of region "us"' in (await join("eu", "us"))["warning"]
        await until(lambda: world["us"].server.state().acl_token_by_secret(roots["eu"]))
        assert not (await ok(world, "us", "GET", "/v1/acl/token/self", token=roots["us"]))["Global"]


async def test_replication_that_is_configured_after_the_join_waits_for_conflicts(tmp_path: Path) -> None:
    async with local_regions(tmp_path, "eu", "us", nodes=0) as world:
        await ok(world, "us", "PUT", "/v1/namespace", {"Name": "own"})
        await ok(world, "eu", "PUT", "/v1/namespace", {"Name": "shared"})
        world.options["us"]["authoritative_region"] = "eu"
        server = await world.restart("us")
        await until(lambda: server.regions.duties.status().conflicts)
        assert server.state().namespace("own") and not server.state().namespace("shared")
        await ok(world, "us", "DELETE", "/v1/namespace/own")
        await until(lambda: server.state().namespace("shared"))
        await ok(world, "us", "PUT", "/v1/agent/force-leave?node=eu")
        await ok(world, "us", "PUT", "/v1/namespace", {"Name": "apart"})
        assert server.state().namespace("shared") and not world["eu"].server.state().namespace("apart")
