"""What operators and teams see of the guide's plugins on a cluster."""

import json
import re
import sys

import pytest

from orch.cli.main import main
from tests.plugin.example_files import EXAMPLES
from tests.support.manual.shell import cluster_shell
from tests.support.secured import job_of, shell_task
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("plugins")


@pytest.fixture(scope="module")
def client(root):
    """The device plugin measures each disk's directory `data`, which only the disk `good` has."""
    for directory in ("programs", "disks/good/data", "disks/bad", "cluster"):
        (root / directory).mkdir(parents=True)
    for name, file in {"nice": "nice_driver.py", "scratch": "scratch_device.py"}.items():
        source = (EXAMPLES / file).read_text().replace("self.root, device_id", 'self.root, device_id, "data"')
        source = source.replace("path.is_dir()", "path.stat()")  # raises for a broken link
        (root / "programs" / name).write_text(f"#!{sys.executable}\n{source}")
        (root / "programs" / name).chmod(0o755)
    options = {"plugin_dir": f"{root}/programs", "plugin.scratch": json.dumps({"config": {"root": f"{root}/disks"}})}
    with cluster_shell(root / "cluster", options=options) as shell:
        yield shell.client


def node_status(client, capsys):
    (node,) = client.get("/v1/nodes").data
    assert main(("node", "status", "-address", client.address, node["ID"])) == 0
    return capsys.readouterr().out


def test_the_nodes_status_says_why_a_plugin_gives_no_statistics(client, root, capsys):
    (link := root / "disks/broken").symlink_to("missing")  # the plugin cannot list its disks
    try:
        wait_until(lambda: re.search(r"good.*no statistics: .*broken", node_status(client, capsys)))
    finally:
        link.unlink()
    wait_until(lambda: re.search(r"good.* MiB", node_status(client, capsys)))


def test_the_nodes_status_says_why_a_device_has_no_statistics(client, capsys):
    shown = node_status(client, capsys)
    assert re.search(r"good.* MiB", shown), shown
    assert re.search(r"bad.*no statistics: .*No such file or directory", shown), shown


@pytest.mark.parametrize(
    ("name", "capabilities", "is_placed"),
    [
        ("guarded", {"DisabledTaskDrivers": ["raw_exec"]}, False),
        ("chosen", {"EnabledTaskDrivers": ["nice"]}, True),
        ("open", {"DisabledTaskDrivers": ["docker"]}, True),
    ],
)
def test_an_unisolated_plugin_counts_as_raw_exec(client, name, capabilities, is_placed):
    """`guarded` is a team that is older than the plugin."""
    client.put("/v1/namespace", {"Name": name, "Capabilities": capabilities})
    job = job_of("j", shell_task("true", Driver="nice"), Namespace=name, Type="batch")
    path = "/v1/evaluation/" + client.put("/v1/jobs", {"Job": job}, namespace=name).data["EvalID"]
    wait_until(lambda: client.get(path, namespace=name).data["Status"] == "complete")
    assert bool(client.get("/v1/job/j/allocations", namespace=name).data) == is_placed
    assert ("driver.nice.isolated" in str(client.get(path, namespace=name).data)) != is_placed
    if not is_placed:
        advice = str(client.get(f"{path}/explain", namespace=name).data)
        assert "enabled_task_drivers" in advice and "drop the constraint" not in advice
