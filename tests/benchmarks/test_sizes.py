"""The chart of `benchmarks.sizes`, and the hollow raylets' server."""

import asyncio

import grpc

from benchmarks import sizes
from benchmarks.hosts.raylets_wire import LARGEST_FRAME, Responder
from benchmarks.support import report


def test_a_bar_is_above_one_if_its_last_figure_beats_the_target(capsys):
    report("shared.ledger.cpu.gcs", 4, "cores", hosts=3000)
    report("shared.ledger.cpu.gcs", 0.5, "cores", hosts=2000)
    report("shared.ledger.cpu.server", 0.1, "cores", hosts=2000)
    report("placements", 500, "1/s", regions=4, nodes_each=1000)
    assert sizes.bars(["a note", *capsys.readouterr().out.splitlines()]) == [
        ("Ray's head, 2,000 hosts with the ledger", 2, "0.50 cores; target 1"),
        ("placements, 4 regions of 1,000 nodes", 0.25, "500 1/s; target 2,000"),
    ]


async def test_the_hollow_raylets_server_responds_to_a_grpc_client():
    def respond(ip, method, request):
        return f"{ip} {method} ".encode() + request

    def call(port):
        with grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as channel:
            return [channel.unary_unary("/ray.rpc.Service/Load")(request, timeout=60) for request in requests]

    requests = [b"", b"x" * (3 * LARGEST_FRAME), b"y" * (3 * LARGEST_FRAME), b"z"]
    async with await asyncio.get_running_loop().create_server(lambda: Responder(respond), "127.0.0.1", 0) as server:
        responses = await asyncio.to_thread(call, server.sockets[0].getsockname()[1])
    assert responses == [b"127.0.0.1 Load " + request for request in requests]
