"""The campaign's power loss stops all processes of a host before the host's disk fails."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.support.network import network

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        sys.platform != "linux" or not Path("/dev/loop-control").exists(),
        reason="the hosts' namespaces and disks need root and loop devices on Linux",
    ),
]

INIT = """
mount -o loop disk.img disk; echo content >disk/file; echo ready; exec >>reads 2>&1
echo 'cat disk/file; sh relay &' >relay
sh relay; sh relay; sh relay; sleep 600
"""
"""In place of the agent, each reader starts the next reader, so that a list of the processes is soon out of date."""


def test_no_process_outlives_its_disk(tmp_path, monkeypatch):
    from benchmarks.campaign.hosts import Hosts, until

    monkeypatch.setattr("benchmarks.campaign.hosts.INIT", INIT)
    reads = tmp_path / "a/reads"
    with network("a", "b", "c") as net:
        hosts = Hosts(tmp_path, net)
        hosts.install()
        try:
            hosts.boot("a")
            until(lambda: reads.exists() and reads.read_text(), 30)
        finally:
            hosts.power_off("a")
        assert (set(reads.read_text().splitlines()), net.pids("a")) == ({"content"}, [])
