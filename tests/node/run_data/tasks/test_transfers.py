"""How long a transfer repeats a step that fails."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.core.run_data.manifest import Entry
from orch.model.errors import BadRequest, DiskFull, Unavailable
from orch.model.util.sizes import MIB
from orch.node.run_data.tasks.transfers import MAX_BACKOFF_SECONDS, Transfer
from tests.node.run_data.clock import Clock
from tests.support.cases import cases
from tests.support.state_commands import make_alloc


@cases(
    "error, settings, seconds",
    outage=(Unavailable("away"), {}, 100),
    limit=(BadRequest("limit"), {}, 100),
    full_disk=(DiskFull("full"), {}, 100),
    limit_without_waiting=(BadRequest("limit"), {"waits_for_quota": False}, 0),
    outage_without_waiting_for_the_limit=(Unavailable("away"), {"waits_for_quota": False}, 100),
    outage_of_an_optional_transfer=(Unavailable("away"), {"is_optional": True}, 100),
    limit_of_an_optional_transfer=(BadRequest("limit"), {"is_optional": True}, 0),
    full_disk_of_an_optional_transfer=(DiskFull("full"), {"is_optional": True}, 0),
)
def test_a_transfer_gives_up_and_meanwhile_counts_as_activity(monkeypatch, error, settings, seconds):
    def ask_store(*_):
        tries.append(clock.now - began)
        raise error

    clock, tries = Clock(monkeypatch), []
    began = clock.now
    closing = SimpleNamespace(is_set=lambda: False, wait=clock.sleep)
    shared = SimpleNamespace(servers=SimpleNamespace(ask_store=ask_store), closing=closing)
    context = SimpleNamespace(
        alloc=SimpleNamespace(alloc=make_alloc("a")), shared=shared, transfer_steps=0, waiting_steps=set()
    )
    notices = SimpleNamespace(problem=lambda *_: None, tell=None)
    transfer = Transfer(context, notices, "waits", lambda waited: waited >= 100, **settings)
    with transfer, pytest.raises(type(error)):
        transfer.remote.describe()
    assert tries[-1] == min(when for when in tries if when >= seconds) < seconds + MAX_BACKOFF_SECONDS
    assert tries[1:2] < [1] and len(tries) < 100  # the waits begin short, and grow
    for size in (0, 5):
        transfer.advance(size)
    assert context.transfer_steps == len(tries) + 1


def test_a_transfer_that_has_ended_repeats_nothing():
    def ask_store(*_):
        raise Unavailable("away")

    closing = SimpleNamespace(is_set=lambda: False, wait=lambda _: pytest.fail("the step is repeated"))
    shared = SimpleNamespace(servers=SimpleNamespace(ask_store=ask_store), closing=closing)
    context = SimpleNamespace(
        alloc=SimpleNamespace(alloc=make_alloc("a")), shared=shared, transfer_steps=0, waiting_steps=set()
    )
    with Transfer(context, SimpleNamespace(tell=None), "waits", lambda _: False) as transfer:
        pass
    with pytest.raises(Unavailable):
        transfer.remote.describe()


@cases("sizes, is_shared", small_run=([16 * MIB, 16 * MIB - 1], False), run_of_32_mib=([16 * MIB] * 2, True))
def test_other_nodes_are_asked_for_a(sizes, is_shared):
    peers = SimpleNamespace(sharing=lambda *_: nullcontext("peers"))
    shared = SimpleNamespace(servers=SimpleNamespace(ask_store=None), closing=None, peers=peers)
    context = SimpleNamespace(alloc=SimpleNamespace(alloc=make_alloc("a")), shared=shared)
    with (
        Transfer(context, SimpleNamespace(tell=None), "waits", lambda _: False) as transfer,
        transfer.sharing((), [Entry(b"file", size=size) for size in sizes]) as source,
    ):
        assert source == ("peers" if is_shared else transfer.remote)
