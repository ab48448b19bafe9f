"""A result is no cache: it shows its expiry, its owner is told beforehand, and one command keeps it."""

import time

import pytest

from orch.core.watchers import history
from orch.core.watchers.caches import Caches
from orch.model.command import HistoryUpdate
from orch.model.errors import BadRequest, NotFound
from orch.model.run_data.names import NodeCache
from orch.model.values import DAY, HOUR
from tests.server.history.archive_state import attention
from tests.support.evictions import MIB, decide, job
from tests.support.history import OUTPUT, batch, cli, world_of
from tests.support.wait import wait_until
from tests.support.webhook_receiver import receiver  # noqa: F401

MODEL = "head -c 1500000 /dev/urandom > local/model"


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.core.watchers.history._Limits.budget", MIB)
    with world_of(tmp_path, {}) as made:
        yield made


def collect(world, name, **fields):
    world.finish(batch(name, MODEL, task=OUTPUT, **fields))
    world.collect(name)


def trim(world, later):
    world.do(world.keeper().trim(time.time_ns() + later))


def limit(world, size):
    world.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": size}})


def test_a_result_shows_its_expiry_and_one_command_keeps_it(world):
    collect(world, "model")
    expiry = world.client.get("/v1/history/expiry", job="model").data
    assert expiry["Time"] == world.row("model").updated_at + 7 * DAY
    assert "`orch job keep model`" in cli(world, "job", "status", "model")
    assert cli(world, "job", "keep", "model").endswith("is kept until it is purged, with its files, logs\n")
    world.do(world.parts.server.replica.propose(HistoryUpdate(evicted_outputs=(world.row("model").key,))))
    limit(world, 1_000_000)
    trim(world, 100 * DAY)
    assert world.generations("model")
    with pytest.raises(BadRequest, match="max_stored_bytes"):
        world.client.put("/v1/blob/part-0", bytes(2000), job="next")
    limit(world, 0)
    cli(world, "job", "keep", "-undo", "model")
    trim(world, 100 * DAY)
    with pytest.raises(NotFound, match=r"exceeded history\.max_mb"):
        world.generations("model")
    with pytest.raises(BadRequest, match="no result to keep"):
        world.client.put("/v1/history/keep", job="model")


def test_a_purge_deletes_a_collected_job_that_is_kept(world):
    collect(world, "model")
    key = world.row("model").key
    cli(world, "job", "keep", "model")
    world.client.request("DELETE", "/v1/job/model", None, {"purge": "true"})
    assert not world.parts.server.state().data_records(key)


def test_a_collection_spares_a_result_that_history_does_not_have_yet(world, monkeypatch):
    async def postpone(keeper, key):
        keeper._postponed.add(key)

    collect(world, "earlier")
    with monkeypatch.context() as patch:
        patch.setattr(type(world.keeper()), "_record", postpone)
        world.submit(batch("model", MODEL, task=OUTPUT))
        wait_until(lambda: world.client.get("/v1/job/model").data["Status"] == "dead")
        world.submit(batch("plain", "true"))
        world.collect("plain")
    world.keeper()._next_running = 0
    world.collect("model")
    assert world.row("model").has_result


def test_a_job_that_is_kept_while_it_runs_stays_kept(world):
    world.submit(batch("model", f"{MODEL}; sleep .2", task=OUTPUT))
    world.client.put("/v1/history/keep", job="model")
    world.collect("model")
    trim(world, 100 * DAY)
    assert world.row("model").has_result and world.client.get("/v1/history/expiry", job="model").data["IsKept"]


def test_the_status_names_a_result_a_day_before_its_eviction(world, monkeypatch):
    collect(world, "model")

    def is_named(later):
        monkeypatch.setattr(
            "orch.server.api.routes.history.expiring", lambda *given: history.expiring(*given[:2], given[2] + later)
        )
        return "orch job keep model" in attention(world)

    assert not is_named(5 * DAY)
    assert is_named(6 * DAY + HOUR)
    cli(world, "job", "keep", "model")
    assert not is_named(6 * DAY + HOUR)


def test_the_owner_is_told_a_day_before_even_if_the_result_is_overdue(world, receiver):  # noqa: F811
    world.client.put("/v1/webhook/team", {"URL": receiver.url})
    collect(world, "model", Orch={"Notify": ["team:failed"]})
    trim(world, 5 * DAY)
    assert not world.row("model").expires_at
    for later in (9 * DAY, 9 * DAY + 23 * HOUR):
        trim(world, later)
        assert world.row("model").has_result
    trim(world, 10 * DAY + HOUR)
    assert world.row("model").eviction.reason == history.BUDGET
    wait_until(lambda: receiver.accepted and not world.cluster.read(lambda state: state.rows("notifications")))
    (message,) = receiver.accepted
    assert message["type"] == "job.expiring" and "`orch job keep model`" in message["data"]["message"]


def test_a_cache_makes_way_for_a_result(world):
    collect(world, "model")
    limit(world, 3_000_000)

    def with_cache(state):
        index = state.namespace("default").create_index
        cache = NodeCache(
            name="hub", namespace="default", namespace_index=index, size=2 * MIB, is_used=True, has_grown=True
        )
        policy = world.parts.server.history.policy
        update = history.trim(state, policy, now=time.time_ns(), cached={"default": cache.size})
        return update, Caches().report(state, "n1", (cache,), {}, now=0)

    update, orders = world.cluster.read(with_cache)
    assert (update, orders.retire, orders.fail) == (HistoryUpdate(), ("hub",), ())


def test_at_the_limit_the_new_write_fails_and_names_what_to_delete(tmp_path):
    with world_of(tmp_path, {"acl_enabled": "1"}) as world:
        collect(world, "model")
        limit(world, 3_000_000)

        def write(client):
            client.put("/v1/blob/part-0", bytes(2 * MIB), job="next")

        with pytest.raises(BadRequest, match=r"The largest: `orch job stop -purge model` \(150\d{4} bytes\)"):
            write(world.client)
        with pytest.raises(BadRequest, match=r"have the limit raised$"):
            write(world.client_with("blind", 'namespace "default" { capabilities = ["submit-job"] }'))
        trim(world, 6 * DAY)
        assert world.generations("model")
        world.client.delete("/v1/job/model", purge=True)
        write(world.client)


def test_a_result_past_its_date_makes_way_for_a_write_at_once(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.server.history.keeper.RUNNING_SECONDS", 600.0)
    with world_of(tmp_path, {"history.output_retention": "1ms"}) as world:
        collect(world, "model")
        limit(world, 3_000_000)
        assert world.row("model").has_result
        world.client.put("/v1/blob/part-0", bytes(2 * MIB), job="next")
        assert world.row("model").eviction.reason == history.QUOTA


def test_with_a_bucket_only_a_limit_that_is_set_evicts_results(monkeypatch):
    monkeypatch.setattr("orch.core.watchers.history.HISTORY_MAX_JOBS", type("One", (), {"default": 1}))
    rows = [job("a", number, 5000 * MIB) for number in (1, 2)]
    assert decide(rows, days=1000, has_bucket=True) == HistoryUpdate()
    assert len(decide(rows, days=1000, has_bucket=True, max_mb=1024).evicted_outputs) == 2
