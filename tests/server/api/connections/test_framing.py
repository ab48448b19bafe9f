"""Where a request begins, and how many trailers it may have."""

from orch.server.api.connections.framing import MAX_TRAILERS, Framing, Phase
from tests.support.cases import cases

HEAD = b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"


def test_empty_lines_in_packets_of_their_own_are_no_head():
    framing = Framing()
    assert [framing.take(b"\r\n") for _ in range(2)] == [(b"", b"")] * 2 and framing.head_bytes == 0
    assert (framing.take(HEAD), framing.phase) == ((HEAD, b""), Phase.CHUNK_SIZE)


@cases("count, phase", at_the_limit=(MAX_TRAILERS, Phase.COMPLETE), beyond=(MAX_TRAILERS + 1, Phase.DAMAGED))
def test_trailers(count, phase):
    framing = Framing()
    passed, _ = framing.take(HEAD + b"0\r\n" + b"Name: value\r\n" * count + b"\r\n")
    assert (framing.phase, b"Name" in passed) == (phase, False)
