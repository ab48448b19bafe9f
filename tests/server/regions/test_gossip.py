"""When a region fetches the revocations that another region announces."""

from types import SimpleNamespace

import pytest

from orch.common.protocols import to_region
from orch.core.state.tenants.revocations import revocations
from orch.model.errors import Forbidden, Timeout
from orch.model.regions.federation import RevokedToken
from orch.server.regions.gossip import Peer, list_revocations
from tests.server.lone_server import failing
from tests.server.lone_server import server as server
from tests.support.cases import cases


@cases(
    "indexes, trouble, fetches, is_stored",
    no_revocations=((0,), "", 0, False),
    once_for_each_change=((5, 5, 6), "", 2, True),
    again_after_a_failure=((5, 5, 5), "timeout", 2, True),
    not_from_an_unverified_region=((5,), "unverified", 0, False),
)
async def test_fetches(server, indexes, trouble, fetches, is_stored):
    announced, calls = list(indexes), []

    async def call(name, method, request, *, timeout):
        if method is to_region.GOSSIP:
            return to_region.Gossip(revocation_index=announced.pop(0))
        calls.append(method)
        if trouble == "timeout" and len(calls) == 1:
            raise Timeout("no response")
        return (RevokedToken(accessor_id="leaked"),)

    async def merge(*_, was_unverified):
        pass

    is_unverified = trouble == "unverified"
    peer = Peer(SimpleNamespace(server=server, call=call, merge=merge, is_unverified=is_unverified), "eu")
    for _ in indexes:
        await peer.exchange()
    assert (len(calls), [one.accessor_id for one in revocations(server.state())]) == (fetches, ["leaked"] * is_stored)


async def test_only_a_current_server_lists_revocations_and_only_for_a_member(server, monkeypatch):
    def reject(caller):
        raise Forbidden("no member")

    with pytest.raises(Forbidden):
        await list_revocations(SimpleNamespace(server=server, authenticate=reject), None)
    monkeypatch.setattr(server.replica, "read_barrier", failing(Timeout("no quorum")))
    with pytest.raises(Timeout):
        await list_revocations(SimpleNamespace(server=server, authenticate=lambda _: None), None)
