"""The pure cores of federation, against real state stores."""

from __future__ import annotations

import random
from importlib import import_module
from typing import Any

import pytest
from msgspec.structs import replace

from orch.config.files import Setting
from orch.config.files.joins import RETRY_JOIN, with_region_joins
from orch.core.regions import membership, replication
from orch.core.regions.joining import Offer, agree
from orch.core.state.snapshots.archive import digest, dump, load
from orch.core.state.store import StateStore
from orch.model import command as commands
from orch.model.command import ACLAuthMethodsUpsert
from orch.model.command_base import Command
from orch.model.errors import BadRequest, Conflict, UserError
from orch.model.nodes.node import Node, NodePool
from orch.model.regions.federation import Region, RegionServer, RegionsMerge
from orch.model.tenants.security import ACLAuthMethod, ACLPolicy, ACLToken, Namespace
from orch.server.api.http.forwarding import writes_replicated
from orch.server.api.http.query import Query
from orch.server.api.http.routes import ROUTES
from orch.server.api.http.server import ROUTE_MODULES
from orch.server.regions.credentials import check_plaintext
from orch.server.regions.probe import parse_address
from tests.core.regions.stores import cluster, token, write

NAMES = ("ap", "eu", "us")


def objects_of(snapshot):
    return {table: replication.replicated(snapshot, table) for table in replication.KINDS}


def record(name: str, **fields: Any) -> Region:
    return Region(**{"name": name, "cluster_id": f"id-{name}", "servers": (RegionServer(id=1),), **fields})


def policy(name: str, rules: str = "") -> Command:
    return commands.ACLPolicyUpsert(policies=(ACLPolicy(name=name, rules=rules),))


def follow(follower: StateStore, objects: replication.Objects, now: int = 0) -> replication.Plan:
    plan = replication.plan(follower.snapshot(), objects, now=now)
    write(follower, *replication.commands_for(plan.changes, "id-eu", 1))
    return plan


def adoption(follower: StateStore, source: StateStore) -> replication.Adoption:
    own, theirs = replication.holdings_of(follower.snapshot()), objects_of(source.snapshot())
    return replication.adoption(own, theirs, source.snapshot().cluster_id)


@pytest.mark.parametrize("seed", range(20))
def test_membership_converges_in_any_order_of_gossip(seed: int) -> None:
    rng = random.Random(seed)
    everyone = (*map(record, NAMES), record("old"))
    stores = {name: cluster(name, RegionsMerge(own=name, regions=everyone)) for name in NAMES}
    write(stores["eu"], RegionsMerge(own="eu", regions=(membership.removed(record("old")),)))
    in_flight = [(name, (record("old", version=9),)) for name in NAMES]
    truth = {name: record(name).servers for name in NAMES}
    for step in range(30):
        name = rng.choice(NAMES)
        own = membership.with_servers(stores[name].snapshot().rows("regions")[name], (RegionServer(id=step),))
        truth[name] = own.servers
        write(stores[name], RegionsMerge(own=name, regions=(own,)))
        in_flight.append((rng.choice(NAMES), tuple(stores[name].snapshot().rows("regions").values())))
    in_flight += [(to, tuple(stores[name].snapshot().rows("regions").values())) for to in NAMES for name in NAMES]
    rng.shuffle(in_flight)
    for to, records in in_flight:
        write(stores[to], RegionsMerge(own=to, regions=records))
    for name, store in stores.items():
        assert membership.region_names(store.snapshot(), name) == NAMES
        assert {one: store.snapshot().rows("regions")[one].servers for one in NAMES} == truth


def test_a_removed_region_drops_its_peers_and_can_join_again() -> None:
    store = cluster("us", RegionsMerge(own="us", regions=(record("us"), record("eu"))))
    tombstone = membership.removed(record("us"))
    write(store, RegionsMerge(own="us", regions=(tombstone,)), RegionsMerge(own="us", regions=(record("eu"),)))
    assert list(store.snapshot().rows("regions")) == ["us"]
    again = membership.applicant(store.snapshot(), "us", "key", record("us").servers)
    joined = membership.united({"us": again}, {"eu": record("eu"), "us": tombstone}, ("us", "eu"))
    write(store, RegionsMerge(own="us", regions=joined))
    assert membership.region_names(store.snapshot(), "us") == ("eu", "us")


def test_a_join_revives_a_name_only_for_a_joining_region_or_a_new_cluster() -> None:
    gone = {"ap": membership.removed(record("ap", generation=3))}
    assert membership.united(gone, {"ap": record("ap")}, ("eu", "us"))[0].has_left
    for theirs, joining in ((record("ap"), ("eu", "ap")), (record("ap", cluster_id="a new cluster"), ("eu", "us"))):
        (revived,) = membership.united(gone, {"ap": theirs}, joining)
        assert not revived.has_left and revived.rank > gone["ap"].rank


@pytest.mark.parametrize(
    ("ours", "theirs", "message"),
    [
        ({"members": (record("ap"),)}, {"members": (record("ap", cluster_id="x"),)}, 'duplicate region name "ap"'),
        ({}, {"members": (record("eu", key_hash="of a restored clone"),)}, 'duplicate region name "eu"'),
        ({}, {"has_acl": True}, 'ACLs are enabled in region "us" and disabled in region "eu"'),
        ({"authoritative": "eu"}, {"authoritative": "us"}, 'authoritative_region is "eu" in region "eu" and "us"'),
    ],
)
def test_incompatible_regions_do_not_join(ours: dict[str, Any], theirs: dict[str, Any], message: str) -> None:
    with pytest.raises(Conflict, match=message):
        agree(Offer(own=record("eu"), **ours), Offer(own=record("us"), **theirs))


@pytest.mark.parametrize("seed", range(10))
def test_a_follower_converges_across_lost_streams(seed: int) -> None:
    rng = random.Random(seed)
    source, follower = cluster("eu"), cluster("us", token("mine", is_global=False))
    sent: replication.Objects = {}
    mirror: replication.Objects = {}
    for step in range(60):
        name = rng.choice("abcd")
        choices = (
            token(name, policies=(str(step),)),
            token(f"local-{name}", is_global=False),
            commands.ACLTokenDelete(accessor_ids=(name,)),
            policy(name, str(step)),
            commands.ACLPolicyDelete(names=(name,)),
            commands.NamespaceUpsert(namespaces=(Namespace(name=name, description=str(step)),)),
        )
        write(source, rng.choice(choices))
        if rng.random() < 0.2:
            sent, mirror = {}, {}
        if rng.random() < 0.5 or step == 59:
            current = objects_of(source.snapshot())
            mirror, sent = replication.updated(mirror, replication.changes_between(sent, current), "us"), current
            follow(follower, mirror)
            assert not replication.plan(follower.snapshot(), current, now=0).changes
            assert set(follower.snapshot().rows("acl_token")) == {"mine", *current["acl_token"]}
            for table, field in (("acl_policy", "rules"), ("namespaces", "description")):
                copies = {key: getattr(row, field) for key, row in follower.snapshot().rows(table).items()}
                assert copies == {key: getattr(row, field) for key, row in current[table].items()}
    follower.validate()
    assert digest(load(dump(follower)())) == digest(follower)


def test_one_change_sends_one_object_and_a_large_update_is_split() -> None:
    many = tuple(ACLToken(accessor_id=f"{n:036}", secret_id=f"s{n:035}", is_global=True) for n in range(5000))
    source, follower = cluster("eu", commands.ACLTokenUpsert(tokens=many)), cluster("us")
    before = objects_of(source.snapshot())
    written = replication.commands_for(replication.plan(follower.snapshot(), before, now=0).changes, "id-eu", 7)
    assert [one.source_index for one in written] == [0] * (len(written) - 1) + [7] and len(written) > 1
    assert len(write(follower, *written).snapshot().rows("acl_token")) == 5000
    assert follower.snapshot().acl_bootstrap_index()
    write(source, commands.ACLTokenDelete(accessor_ids=(many[7].accessor_id,)))
    (change,) = replication.changes_between(before, objects_of(source.snapshot()))
    assert change.deleted == (many[7].accessor_id,) and len(change.rows) == 1


def test_a_pool_in_use_is_retained_and_a_garbage_collected_token_stays_deleted() -> None:
    source = cluster("eu", token("expired", expiration_time=5))
    follower = cluster("us", commands.NodeRegister(node=Node(id="n", node_pool="gpu"), create_node_pool=True))
    assert adoption(follower, source) == ((), ())
    assert follow(follower, objects_of(source.snapshot()), now=6).retained == ('node pool "gpu" has nodes',)
    assert follower.snapshot().node_pool("gpu") and not follower.snapshot().acl_token("expired")


def test_local_objects_conflict_unless_the_source_has_identical_objects() -> None:
    source = cluster("eu", policy("same"), policy("other", "a"), token("root"))
    follower = cluster(
        "us", policy("same"), policy("other", "b"), policy("only"), token("own"), token("local", is_global=False),
        token("twin", secret_id="secret-root"),
        commands.NodePoolUpsert(node_pools=(NodePool(name="gpu", description="A100"),)),
        commands.NamespaceUpsert(namespaces=(Namespace(name="default", description="edited"),)),
    )  # fmt: skip
    found = adoption(follower, source)
    assert found.conflicts == (
        'node pool "gpu" does not exist in the authoritative region',
        'namespace "default" differs in the authoritative region',
        'ACL policy "only" does not exist in the authoritative region',
        'ACL policy "other" differs in the authoritative region',
        'ACL token "twin" has the secret of the global token root',
    )
    assert [one.accessor_id for one in found.demoted] == ["own"]


def test_stale_copies_yield_to_their_source_but_not_to_another_cluster() -> None:
    source, follower = cluster("eu", token("revoked"), policy("p")), cluster("us")
    follow(follower, objects_of(source.snapshot()))
    write(source, commands.ACLTokenDelete(accessor_ids=("revoked",)), policy("p", "new"))
    assert adoption(follower, source) == ((), ())
    rebuilt = adoption(follower, cluster("rebuilt"))
    assert len(rebuilt.conflicts) == 2 and not rebuilt.demoted
    assert adoption(write(follower, policy("made-apart")), source).conflicts == (
        'ACL policy "made-apart" does not exist in the authoritative region',
    )


def test_exactly_the_writes_of_replicated_objects_go_to_the_authoritative_region() -> None:
    for module in ROUTE_MODULES:
        import_module(f"orch.server.api.routes.{module}")
    methods = tuple(ACLAuthMethod(name=name, token_locality=name) for name in ("local", "global"))
    state = cluster(
        "us", token("g"), token("l", is_global=False), ACLAuthMethodsUpsert(auth_methods=methods)
    ).snapshot()
    writes = {one.path for one in ROUTES if "PUT" in one.methods}
    assert {path.partition("/{")[0] for path in writes if writes_replicated(state, path, Query(method="PUT"))} == {
        "/v1/acl/bootstrap", "/v1/acl/policy", "/v1/acl/role", "/v1/acl/auth-method", "/v1/acl/binding-rule",
        "/v1/namespace", "/v1/node/pool", "/v1/node/pools", "/v1/quota",
    }  # fmt: skip
    for path, field, shared, own in (
        ("/v1/acl/token", "Global", True, False),
        ("/v1/acl/token", "AccessorID", "g", "l"),
        ("/v1/acl/login", "AuthMethodName", "global", "local"),
        ("/v1/acl/oidc/complete-auth", "authmethodname", "global", "local"),
    ):
        assert path in writes
        assert writes_replicated(state, path, Query(method="PUT", body={field: shared}))
        assert not writes_replicated(state, path, Query(method="PUT", body={field: own}))


def test_only_loopback_is_dialed_without_tls() -> None:
    for address in ("127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "localhost:1", "[::ffff:127.0.0.1]:1"):
        check_plaintext(address)
    for address in ("192.0.2.1:1", "0.0.0.0:1", "[2001:db8::1]:1", "localhost.example:1", "127.0.0.1.example:1"):
        with pytest.raises(UserError, match="mutual TLS"):
            check_plaintext(address)


def test_addresses_are_parsed_or_rejected() -> None:
    assert [parse_address(one) for one in ("eu", "https://eu:1/", "[::1]:2")] == ["eu:4646", "eu:1", "[::1]:2"]
    rng = random.Random(1)
    parts = ("a", ":", "/", "[", "]", "::1", "0", "65536", "http://", "@", " ", "\0", "é", ".", "?", "%", "\ud800")
    for _ in range(3000):
        try:
            address = parse_address("".join(rng.choices(parts, k=rng.randrange(6))))
        except BadRequest:
            continue
        assert parse_address(address) == address


@pytest.mark.parametrize(
    ("has_agent", "hosts", "regions"),
    [
        (True, "a,b:4648,::1,c:9000", "d:4646,https://e:443"),
        (False, "a,b:4648,::1", "c:9000,d:4646,https://e:443"),
    ],
)
def test_retry_join_separates_hosts_from_regions(has_agent: bool, hosts: str, regions: str) -> None:
    listed = Setting(value="a,b:4648,::1,c:9000,d:4646,https://e:443", source="f:1")
    assert with_region_joins({"join": listed}, has_agent=has_agent) == {
        "join": replace(listed, value=hosts),
        RETRY_JOIN: replace(listed, value=regions),
    }
