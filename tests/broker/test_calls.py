"""When the leader must call the broker actor."""

from orch.broker.protocol import Credit
from orch.broker.proxy import BrokerProxy
from orch.broker.session import FencedBroker
from tests.support.broker_cluster import make_eval


def test_the_leader_calls_only_if_the_broker_could_deliver():
    proxy, actor = BrokerProxy(1), FencedBroker(lambda: "token")

    def call(limit):
        request = proxy.request((Credit("s", ("service",), limit),), now=7)
        proxy.receive(request.session, actor.sync(request), ["s"], now=7)
        assert proxy.is_current and actor.is_active and not proxy.is_behind

    def may_deliver(now=7):
        return [proxy.may_deliver(has_new_credit=is_new, now=now) for is_new in (False, True)]

    assert proxy.is_behind and not proxy.is_current and not actor.is_active
    call(1)
    for evaluation in (
        *map(make_eval, "abc"),
        *(make_eval(job, job) for job in "defg"),
        make_eval("h", "h", wait_until=99),
    ):
        proxy.enqueue(evaluation, now=7)
    assert (may_deliver(), proxy.is_current, proxy.undelivered) == ([True, True], False, 8)
    call(1)
    assert (may_deliver(), proxy.undelivered, actor.granted) == ([False, True], 4, 1)
    proxy.ack("a", "token", now=7)
    assert may_deliver() == [True, True]
    call(9)
    assert [any(may_deliver(now)) for now in (98, 99, 100)] == [False, True, True]
    assert (proxy.undelivered, proxy.cancelable, actor.granted) == (0, 1, 6)
    proxy.nack("d", "token", now=7)
    assert may_deliver() == [True, True]
