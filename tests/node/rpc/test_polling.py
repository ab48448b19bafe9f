"""A node's poll follows from its allocations."""

from unittest.mock import AsyncMock, Mock

from orch.common.protocols.messages import NodeWork
from orch.node.rpc.polling import SLACK_NODES, Poller
from tests.support.cases import cases


@cases("limit_ms, wait_ms, slack", no_limit=(10**9, 30_000, 12), stop_on_client_after=(2000, 2000, 0))
async def test_an_allocations_limit_shortens_the_poll_and_takes_a_large_fleets_slack(limit_ms, wait_ms, slack):
    runtime = Mock(poll_wait_ms=lambda wanted: min(wanted, limit_ms), deleted_but_running=lambda: frozenset("a"))
    servers = Mock(call=AsyncMock(return_value=NodeWork(ttl_ms=60_000, nodes=SLACK_NODES)), spread=lambda _: False)
    poller = Poller(servers, runtime, 1)
    for _ in range(2):
        await poller.poll(0)
    _, request = servers.call.call_args.args
    assert (request.wait_ms, request.stopping, servers.slack) == (wait_ms, {"a"}, slack)
    assert runtime.heard_from_servers.call_count == 2
