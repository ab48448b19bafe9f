"""A Ctrl-C during a request reaches the caller."""

import http.client
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from orch.sdk.client.sync_client import Client


class Empty(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"[]")


def test_an_interrupt_while_a_response_closes_is_not_lost(monkeypatch):
    close = http.client.HTTPResponse.close

    def interrupted_close(response):
        close(response)
        raise KeyboardInterrupt

    monkeypatch.setattr(http.client.HTTPResponse, "close", interrupted_close)
    with HTTPServer(("127.0.0.1", 0), Empty) as server:
        Thread(target=server.handle_request, daemon=True).start()
        with pytest.raises(KeyboardInterrupt):
            Client(f"http://127.0.0.1:{server.server_port}").request("GET", "/v1/jobs", None, {})
