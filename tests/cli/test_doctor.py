"""The host problems that `doctor` reports."""

from __future__ import annotations

import asyncio
import socket
import socketserver
import threading
from functools import partial
from unittest.mock import Mock

import pytest

from orch.cli.commands import doctor
from orch.config.settings.stored import remember_data_dir
from orch.server import ray_report
from tests.support.cli import Run
from tests.support.cluster import local_cluster
from tests.support.ports import refusing_address
from tests.support.wait import wait_until


def test_a_port_that_another_program_holds_is_named(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "PROBE_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.settimeout(0)  # this listener never responds
        port = other.getsockname()[1]
        ran = run("doctor", "-address", f"http://127.0.0.1:{port}")
    assert f"port {port} is in use, and not by orch" in ran.out
    assert ran.code == 1


def test_a_program_that_does_not_speak_http_is_named(run: Run) -> None:
    class Banner(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.recv(4096)
            self.request.sendall(b"SSH-2.0-example\r\n")

    with socketserver.TCPServer(("127.0.0.1", 0), Banner) as other:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        port = other.server_address[1]
        ran = run("doctor", "-address", f"http://127.0.0.1:{port}")
        other.shutdown()
    assert f"port {port} is in use, and not by orch" in ran.out
    assert f"http://127.0.0.1:{port} did not respond with HTTP" in ran.out
    assert (ran.code, ran.err) == (1, "")


def test_the_host_is_checked_even_without_a_cluster(run: Run) -> None:
    ran = run("doctor")
    assert "no server responds at http://127.0.0.1:9" in ran.out
    assert "GiB are free" in ran.out or "MiB are free" in ran.out


async def test_a_lost_head_and_loopback_nodes_of_a_running_cluster_are_named(run, tmp_path) -> None:
    async with local_cluster(tmp_path, nodes=2, http=True, options={"network_interface": "lo"}) as cluster:
        ran = await asyncio.to_thread(run, "doctor", "-address", cluster.address, "-ray-address", refusing_address())
    assert "the head is lost" in ran.out and "ray start --head" not in ran.out
    assert "which get a loopback address" in ran.out
    assert ran.code == 1


async def test_status_and_doctor_report_a_head_that_the_server_cannot_reach(run, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(doctor, "CHECKS", (doctor._cluster,))
    async with local_cluster(tmp_path, nodes=1, http=True) as cluster:
        for query, is_lost in ((lambda: None, False), (Mock(side_effect=ConnectionError), True)):
            monkeypatch.setattr(ray_report, "REPORT", ray_report.HeadQuery(query))
            status = await asyncio.to_thread(run, "status", "-address", cluster.address)
            checked = await asyncio.to_thread(run, "doctor", "-address", cluster.address)
            assert ["Ray's head does not respond" in text for text in (status.err, checked.out)] == [is_lost] * 2
            assert (status.code, checked.code) == (0, is_lost)


async def test_the_health_report_is_printed_while_a_server_is_down(run, tmp_path) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, http=True) as cluster:
        await cluster.end_server(2 if cluster.server.id == 3 else 3)
        health = partial(run, "operator", "autopilot", "health", "-address", cluster.address)
        ran = await asyncio.to_thread(wait_until, lambda: (one := health()).code and one, "an unhealthy server")
    assert (ran.code, ran.err) == (1, "")
    assert ran.out.startswith("Healthy: false\nFailureTolerance: 0")


def test_the_data_directory_that_the_host_used_last_is_checked(run, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    remember_data_dir("a", str(tmp_path))
    assert f"are free at {tmp_path}\n" in run("doctor").out
    assert "are free at /\n" in run("doctor", "-data-dir", "/").out
