"""A Ray that orch starts contacts no outside service."""

import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from orch.cluster.dev_ray.own_ray import RAY_ENVIRONMENT, private_home
from orch.cluster.dev_ray.ray_daemons import LogForwarder
from orch.task.processes.kernel import DirectoryWatcher
from tests.support.wait import wait_until

HEAD_START = """
import os, sys
def deny(event, arguments):
    if event in ("socket.connect", "socket.getaddrinfo"):
        print(event, arguments[-1], flush=True)
        os._exit(3)
from ray._common.usage import usage_lib
sys.addaudithook(deny)
usage_lib.get_cluster_config_to_report(os.path.expanduser("~/ray_bootstrap_config.yaml"))
try:
    report = usage_lib.generate_disabled_report_data()
    usage_lib.UsageReportClient().report_usage_data(usage_lib._usage_stats_report_url(), report)
except ValueError:
    print("nothing sent")
"""


def test_the_usage_module_of_a_head_opens_no_connection(tmp_path):
    environment = {**RAY_ENVIRONMENT, **private_home(tmp_path)}
    done = subprocess.run([sys.executable, "-c", HEAD_START], env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "nothing sent\n"), done.stderr


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_logs_are_read_when_they_change_and_a_stop_ends_the_wait(tmp_path, monkeypatch):
    published = []
    client = SimpleNamespace(publish_logs=lambda batch: published.extend(batch["lines"]))
    node = SimpleNamespace(node_ip_address="", get_logs_dir_path=lambda: str(tmp_path), get_gcs_client=lambda: client)
    waits, wait = [], DirectoryWatcher.wait
    monkeypatch.setattr(DirectoryWatcher, "wait", lambda watcher, _: waits.append(1) or wait(watcher, 600))
    logs = LogForwarder()
    assert logs.start(node)
    wait_until(lambda: waits, "the first wait")
    (tmp_path / "raylet.err").write_text("a line\n")
    wait_until(lambda: published == ["a line"] and len(waits) > 1, "the line")
    logs.stop()
    assert "ray-logs" not in [thread.name for thread in threading.enumerate()]
