"""Which headers a proxy passes on."""

from multidict import CIMultiDict

from orch.common.http_forwarding import end_to_end


def test_the_headers_of_one_connection_are_dropped_and_repeated_headers_stay():
    hops = ("Connection", "keep-alive", "Proxy-Connection", "TE", "Transfer-Encoding", "UPGRADE")
    kept = [("Set-Cookie", "a=1"), ("Set-Cookie", "b=2"), ("Tenant", "x")]
    assert end_to_end(CIMultiDict([*((name, "x") for name in hops), *kept])) == kept


def test_a_further_name_matches_whole_unless_it_ends_with_a_hyphen():
    headers = dict.fromkeys(("Server", "Server-Timing", "Access-Control-Max-Age"), "x")
    assert end_to_end(headers, without=("server", "access-control-")) == [("Server-Timing", "x")]
