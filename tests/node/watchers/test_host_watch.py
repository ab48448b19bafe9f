"""A node detects when something that it fingerprints becomes unhealthy, and when it recovers."""

from __future__ import annotations

import threading
from contextlib import closing
from pathlib import Path

import pytest

from orch.drivers.mock import MockDriver
from orch.drivers.processes.java import java_info
from orch.model.nodes.node import DriverInfo
from orch.node.networking.cni import CniNetworks
from orch.node.watchers import host_watch
from tests.node.mock_node import break_disk, exit_task, mock_job, mock_node, outcome, periodic_work, start
from tests.support.node import TestNode
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until

HEALTHY = DriverInfo(detected=True, healthy=True, health_description="Healthy")
GONE = DriverInfo(detected=True, healthy=False, health_description="the daemon is gone")


def test_driver_failure_and_recovery_are_each_reported_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    driver, responses = MockDriver(), [HEALTHY]
    monkeypatch.setattr(driver, "fingerprint", lambda: responses[-1])
    node = TestNode(tmp_path, drivers={"mock_driver": driver})
    updates = threading.Semaphore(0)
    health = []

    def changed() -> None:
        health.append(node.client.fingerprint().drivers["mock_driver"].healthy)
        updates.release()

    try:
        node.client.fingerprint()
        node.client.watch_host(changed, period=0.01)
        for response in (GONE, HEALTHY):
            responses.append(response)
            assert updates.acquire(timeout=120)
        assert health == [False, True]
    finally:
        node.close()


def broken_program(path: Path, output: str) -> Path:
    """Write a program that fails until the returned file exists."""
    path.parent.mkdir(exist_ok=True)
    path.write_text(f"#!/bin/sh\n[ -e $0.repaired ] || exit 1\necho '{output}'\n")
    path.chmod(0o755)
    return path.with_suffix(".repaired")


def test_a_jvm_that_failed_to_start_is_probed_again(tmp_path):
    repaired = broken_program(tmp_path / "java", 'openjdk version "21"')
    assert not java_info(str(tmp_path / "java")).detected
    repaired.touch()
    assert java_info(str(tmp_path / "java")).attributes["driver.java.version"] == "21"


def test_a_cni_plugin_that_could_not_run_is_probed_again(tmp_path):
    plugin = tmp_path / "bin" / "macvlan"
    plugin.parent.mkdir()
    plugin.write_text(f"#!{tmp_path}/sh\necho v1.4.0\n")
    plugin.chmod(0o755)
    networks = CniNetworks(tmp_path / "state", config_dir=str(tmp_path), plugin_dirs=str(plugin.parent))
    assert networks.versions() == {"macvlan": "0.0.0"}
    (tmp_path / "sh").symlink_to("/bin/sh")
    wait_until(lambda: networks.versions() == {"macvlan": "1.4.0"}, "the version")


def test_a_volume_plugin_that_recovers_is_reported(tmp_path, caplog):
    repaired = broken_program(tmp_path / "plugins" / "nfs", '{"version": "1.2"}')
    attribute = "plugins.host_volume.nfs.version"
    with closing(TestNode(tmp_path, {}, options={"host_volume_plugin_dir": str(repaired.parent)})) as node:
        for _ in range(2):
            assert attribute not in node.client.fingerprint().attributes
        assert caplog.text.count('the volume plugin "nfs" failed to fingerprint: exit code 1') == 1
        node.client.watch_host(node.client.fingerprint, period=0.05)
        repaired.touch()
        wait_until(lambda: node.client.node.attributes.get(attribute) == "1.2", attribute)


def test_a_faulty_disk_changes_nothing_about_an_allocation_that_has_failed_before_its_start(tmp_path, monkeypatch):
    with mock_node(tmp_path) as node:
        check = periodic_work(node, monkeypatch)["host/disk-health"]
        runner = node.client.runner(node.submit(mock_job({"Config": {"start_error": "no such luck"}})).id)
        wait_until(lambda: runner.is_finished and runner.alloc.is_client_terminal)
        given_up = calls_of(monkeypatch, type(runner.state), "host_failed")
        break_disk(monkeypatch)
        check()
        assert (node.client.disk.fault is not None, given_up) == (True, [])


def test_the_watches_that_kill_slow_down_only_when_all_allocations_have_finished(tmp_path, monkeypatch):
    idle = {}
    monkeypatch.setattr(host_watch, "LINUX", True)
    monkeypatch.setattr(host_watch, "repeat", lambda shared, name, *_, is_idle=None: idle.update({name: is_idle}))
    with mock_node(tmp_path) as node:
        node.client.fingerprint()
        node.client.watch_host(lambda: None)
        for runner, expected in zip([start(node, mock_job()) for _ in range(2)], (False, True), strict=True):
            exit_task(runner)
            outcome(runner)
            assert [idle[name]() for name in ("host/pids", "host/memory")] == [expected] * 2
