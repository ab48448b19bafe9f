"""What a restore, a join and replication do with revoked tokens, and what they tell the operator."""

from msgspec.structs import replace

from orch.core.operations import Context
from orch.core.operations.acl import DeleteToken
from orch.core.operations.endpoints import RevokeEndpointToken
from orch.core.regions import joining, replication
from orch.core.regions.restoring import restore_effects
from orch.core.state.tenants.revocations import KEPT_AFTER_EXPIRY, commands_to_store, record_of, revocations
from orch.model.command import StateRestore
from orch.model.encoding.codec import pack
from orch.model.levels import FORMAT_VERSION
from orch.model.regions.federation import ObjectsReplicate, Region, TableChange
from orch.model.serving.endpoints import EndpointToken
from orch.model.tenants.security import ACLPolicy, ACLToken, Namespace
from tests.support.cases import cases
from tests.support.given_state import after, state_of, store_of
from tests.support.snapshots import saved, upload
from tests.support.state_commands import make_job

EU, US = Region(name="eu", cluster_id="c"), Region(name="us", cluster_id="u")
GLOBAL = ACLToken(accessor_id="g", secret_id="1", type="client", is_global=True)
LOCAL = ACLToken(accessor_id="l", secret_id="2", type="client")
MANAGER = ACLToken(accessor_id="m", secret_id="3", type="management", is_global=True)
DEPUTY = replace(MANAGER, accessor_id="n", secret_id="4")
POLICY = ACLPolicy(name="p")
CALLER = EndpointToken("default", "web", "laptop", "digest")
REVIVED, CHANGES = "works again after the restore", 'also changes its followers among "us"'


@cases(
    "current, snapshot, settings, lines",
    nothing_changes=([EU, US, GLOBAL, LOCAL, CALLER], [GLOBAL, LOCAL, CALLER], {}, []),
    revoked_token=([EU, US, record_of(GLOBAL)], [GLOBAL], {}, ['"g" is in the snapshot, but stays revoked']),
    revoked_token_after_all_peers_have_left=([EU, record_of(GLOBAL)], [GLOBAL], {}, ["stays revoked"]),
    revoked_token_without_federation=([record_of(GLOBAL)], [GLOBAL], {}, ["stays revoked"]),
    revoked_endpoint_token=([record_of(CALLER)], [CALLER], {}, ['"default" is in the snapshot, but stays revoked']),
    only_manager_is_revoked=(
        [EU, US, record_of(MANAGER), GLOBAL],
        *([MANAGER, GLOBAL], {}, ["stays revoked", "reset the ACL bootstrap"]),
    ),
    another_manager_remains=([EU, US, record_of(MANAGER), DEPUTY], [MANAGER, DEPUTY], {}, ["stays revoked"]),
    deleted_local_token=([EU, US], [LOCAL], {}, [REVIVED]),
    expired_local_token=([EU, US], [replace(LOCAL, expiration_time=5)], {}, []),
    global_token_without_peers=([EU], [GLOBAL], {}, [REVIVED]),
    global_token_without_a_record=([EU, US], [GLOBAL], {}, [CHANGES, '"g" was deleted, and comes back']),
    endpoint_token=([replace(CALLER, digest="new")], [CALLER], {}, ['token "laptop" of endpoint "web"']),
    newer_policy=([EU, US, POLICY], [], {}, [CHANGES, '"p" is not in the snapshot, and will be deleted']),
    changed_policy=([EU, US, replace(POLICY, rules="x")], [POLICY], {}, [CHANGES, '"p" returns to its version']),
    policy_with_other_indexes=([EU, US, replace(POLICY, modify_index=9)], [POLICY], {}, []),
    deleted_policy=([EU, US], [POLICY], {}, [CHANGES, '"p" was deleted, and comes back']),
    newer_namespace=([EU, US, Namespace(name="t")], [], {}, [CHANGES, "will be deleted", "together with the outputs"]),
    follower=([EU, US, POLICY], [], {"is_authoritative": False}, []),
    other_cluster=([EU, US, POLICY], [LOCAL], {"cluster_id": "other"}, ['loses its membership with "us"']),
    other_cluster_without_peers=([EU], [], {"cluster_id": "other"}, []),
)
def test_effects_of_a_restore_with(current, snapshot, settings, lines):
    states = state_of(*current), state_of(*snapshot, cluster_id=settings.get("cluster_id", "c"))
    effects = list(restore_effects(*states, "eu", is_authoritative=settings.get("is_authoritative", True), now=5))
    assert len(effects) == len(lines), effects
    assert all(line in effect for line, effect in zip(lines, effects, strict=True)), effects


def test_a_restore_keeps_the_revocations_of_both_states():
    store, snapshot = store_of(EU, record_of(GLOBAL)), saved(store_of(GLOBAL, LOCAL, record_of(MANAGER)))
    state = after(store, StateRestore(upload_id="u", parts=upload(snapshot, into=store, size=1 << 20)))
    assert list(state.rows("acl_token")) == ["l"]
    assert set(revocations(state)) == {record_of(GLOBAL), record_of(MANAGER)}


@cases(
    "level, regions, revived",
    newest_level=(FORMAT_VERSION, [], []),
    level_6=(6, [], ["l", "laptop"]),
    level_6_with_federation=(6, [EU], ["laptop"]),
)
def test_the_revoked_tokens_that_a_restore_revives_at(level, regions, revived):
    endpoint = make_job("web", Orch={"Endpoint": {}})
    store = store_of(endpoint, LOCAL, CALLER, replace(CALLER, name="app", digest="other"), *regions, level=level)
    snapshot, earlier = saved(store), store.copy().snapshot()
    for request in (
        DeleteToken(accessor_id="l"),
        RevokeEndpointToken(namespace="default", job_id="web", name="laptop"),
    ):
        after(store, *request.decide(store.snapshot(), Context(now=1, ids=str)).commands)
    effects = list(restore_effects(store.snapshot(), earlier, "eu", is_authoritative=False, now=1))
    assert (len(effects), sum(REVIVED in effect for effect in effects)) == (2, len(revived))
    for _ in range(2):  # the records outlast the first restore
        state = after(store, StateRestore(upload_id="u", parts=upload(snapshot, into=store, size=1 << 20)))
        callers = [token.name for token in state.endpoint_tokens("default", "web")]
        assert sorted([*state.rows("acl_token"), *callers]) == ["app", *revived]
    assert bool(revocations(state)) == (len(revived) < 2)


def test_replication_neither_plans_nor_applies_the_copy_of_a_revoked_token():
    store, source = store_of(record_of(GLOBAL)), state_of(GLOBAL)
    objects = {table: replication.replicated(source, table) for table in replication.KINDS}
    assert replication.plan(store.snapshot(), objects, now=1).changes == ()
    copy = ObjectsReplicate(source_id="u", changes=(TableChange(table="acl_token", rows=pack((GLOBAL, MANAGER))),))
    assert list(after(store, copy).rows("acl_token")) == ["m"]


def test_a_record_is_stored_for_a_day_after_the_expiry_of_its_token():
    records = [record_of(replace(GLOBAL, expiration_time=5))]
    (command,) = commands_to_store(state_of(), records, now=5 + KEPT_AFTER_EXPIRY)
    assert list(revocations(after(store_of(), command))) == records
    assert not commands_to_store(state_of(), records, now=6 + KEPT_AFTER_EXPIRY)
    assert not commands_to_store(state_of(*records), records, now=1)


def offer(region, *rows, with_objects=True):
    state = state_of(*rows, cluster_id=region.cluster_id)
    return joining.offer_of(state, region, has_acl=True, authoritative="eu", with_objects=with_objects)


def test_an_offer_has_the_revocations_only_with_the_objects():
    assert offer(EU, record_of(GLOBAL)).revoked == (record_of(GLOBAL),)
    assert offer(EU, record_of(GLOBAL), with_objects=False).revoked == ()


def test_a_join_names_the_revoked_tokens_of_both_sides_and_does_not_make_them_local():
    eu, us = offer(EU, MANAGER, record_of(GLOBAL)), offer(US, GLOBAL, DEPUTY, record_of(MANAGER))
    warnings = [warning.partition('"')[2] for warning in joining.agree(eu, us).warnings]
    assert warnings == [
        'm" was revoked in region "us", and is deleted in "eu"',
        'g" was revoked in region "eu", and is deleted in "us"',
        'n" becomes a local token of region "us"',
    ]


@cases("more, rest", as_many_as_are_listed=(0, []), more=(2, ['2 more revoked tokens are deleted in "us"']))
def test_a_join_bounds_its_list_of_revoked_tokens(more, rest):
    tokens = [replace(GLOBAL, accessor_id=str(number)) for number in range(joining.MAX_LISTED + more)]
    warnings = joining.agree(offer(EU, *map(record_of, tokens)), offer(US, *tokens)).warnings
    assert list(warnings[joining.MAX_LISTED :]) == rest
