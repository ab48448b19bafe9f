"""The broker's actor frees the session of a leader that has gone."""

from orch.common.protocols import to_any, to_broker
from orch.core.broker.deliveries import DeliveryPolicy
from orch.core.broker.protocol import Sync
from orch.server.broker import IDLE_SECONDS, Broker
from tests.support.stepped_clock import SteppedClock


async def test_a_session_lasts_while_its_leader_calls(monkeypatch):
    async def call(method, request):
        return method.decode_response(await broker.handle(method.name, method.encode_request(request)))

    clock, broker, active = SteppedClock(monkeypatch), Broker(), []
    for policy in (DeliveryPolicy(), None):
        await call(to_broker.SYNC, Sync((1, 1), 0, policy))
        await clock.advance(IDLE_SECONDS - 1)
    for _ in range(2):
        active.append((await call(to_any.PING, None))["is_active"])
        await clock.advance(1)
    assert active == [True, False]
