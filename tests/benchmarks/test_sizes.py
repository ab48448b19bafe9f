"""The chart of `benchmarks.sizes`, and the hollow raylets' server."""

import asyncio

import grpc

from benchmarks import sizes
from benchmarks.hosts.raylets_wire import LARGEST_FRAME, Responder
from benchmarks.support import report


def test_a_curve_has_each_figure_at_its_share_of_the_full_size(capsys):
    report("shared.ledger.cpu.gcs", 0.5, "cores", hosts=2000)
    report("shared.ledger.cpu.gcs", 0.25, "cores", hosts=500)
    report("shared.ledger.cpu.server", 0.1, "cores", hosts=2000)
    report("placements", 500, "1/s", regions=4, nodes_each=3250)
    report("soak.disk", 3, "MiB", of="data/node-a", percent=50)
    report("soak.disk", 4, "MiB", of="data/server-1", percent=50)
    report("soak.disk.growth", 1, "MiB", of="data/server-1")
    assert sizes.curves(["a note", *capsys.readouterr().out.splitlines()]) == [
        ("Ray's head, % of a core", [(25, 25), (100, 50)], "2,000 hosts with the ledger"),
        ("placements a second", [(10, 500)], "4 regions of 32,500 fake nodes"),
        ("the long load: disk, MiB", [(50, 7)], "orch"),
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
