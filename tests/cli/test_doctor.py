"""What `doctor` finds wrong with a host."""

from __future__ import annotations

import socket

import pytest

from tests.cli.conftest import Run


@pytest.mark.slow
def test_a_port_that_another_program_holds_is_named(run: Run) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.settimeout(0)  # it never answers
        port = other.getsockname()[1]
        ran = run("doctor", "-address", f"http://127.0.0.1:{port}")
    assert f"port {port} is in use, and not by orch" in ran.out
    assert ran.code == 1


def test_without_a_cluster_the_host_is_checked_all_the_same(run: Run) -> None:
    ran = run("doctor")
    assert "no server responds at http://127.0.0.1:9" in ran.out
    assert "GiB are free" in ran.out or "MiB are free" in ran.out
