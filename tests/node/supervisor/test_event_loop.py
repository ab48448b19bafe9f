"""The supervisor's handling of events that arrive together."""

import selectors
import socket
from types import SimpleNamespace

from orch.node.supervisor.supervise import Supervisor


def test_the_event_of_a_connection_that_an_earlier_event_has_closed_is_dropped():
    """As when a command exits while its client disconnects. An error here would end the supervisor and its task."""
    (first, first_peer), (second, second_peer) = socket.socketpair(), socket.socketpair()
    handled = []
    with selectors.DefaultSelector() as selector, first, second:

        def close(other):
            handled.append(other)
            selector.unregister(other)
            other.close()

        selector.register(first, selectors.EVENT_READ, lambda: close(second))
        selector.register(second, selectors.EVENT_READ, lambda: close(first))
        first_peer.close()
        second_peer.close()
        Supervisor._wait(SimpleNamespace(_selector=selector, _deadlines=[]))
    assert len(handled) == 1
