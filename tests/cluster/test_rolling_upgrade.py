"""Five hosts follow docs/upgrades.md to a next release and back, under writes, maps and a service."""

from __future__ import annotations

import shutil
import subprocess
import sys
import time

import pytest

from orch.common.installation import own_release
from orch.model.errors import OrchError
from orch.model.levels import FINALIZE, FORMAT_VERSION
from orch.sdk.client.sync_client import Client
from tests.cluster import next_release
from tests.support.fresh_hosts import fresh_hosts
from tests.support.manual.examples import example
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.upgrades import (
    SERVERS,
    Workload,
    check_undisturbed,
    follow_page,
    install_old,
    lasting_processes,
    print_logs,
    start_agents,
    start_service,
    versions,
)
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

HOSTS = "abcde"
OLD, NEW = own_release().version, next_release.VERSION


def use_another_patch_release(hosts, *names):
    """Give these hosts the system's Python, if this machine has a second interpreter of the minor version."""
    python = shutil.which(f"python3.{sys.version_info.minor}", path="/usr/bin")
    for name in names if python else ():
        venv = hosts.root / name / "venv"
        for link in venv.glob("bin/python*"):
            link.unlink()
        subprocess.run([python, "-m", "venv", "--without-pip", venv], check=True)


def install(hosts):
    next_release.build_wheels(next((hosts.root / "dist").glob("*.whl")), hosts.root)
    use_another_patch_release(hosts, "b", "e")
    install_old(hosts)


def start_own_ray(hosts):
    hosts.run("a", f"mkdir -p ~/.ray; echo {RAY_TOKEN} > ~/.ray/auth_token")
    for name in HOSTS:
        role = "--head --include-dashboard=false" if name == "a" else "--address=a:6379"
        if name != "a":
            hosts.run("a", f"scp -rp ~/.ray {name}:")
        hosts.run(name, 'eval "$(orch ray-env)"')
        hosts.run(name, f"ray start {role} --object-store-memory=80000000")
    hosts.run("a", "orch up")


def check_next_level_is_closed(client):
    with pytest.raises(OrchError, match=f"Namespace.color needs feature level {FORMAT_VERSION + 1}.*{FINALIZE}"):
        client.put("/v1/namespace/team", {"Name": "team", "Color": "red"})
    with pytest.raises(OrchError, match=f"NamespacePaint needs feature level.*{FINALIZE}"):
        client.put("/v1/paint/default", color="blue")


def upgrade_and_go_back(hosts, load):
    follow_page(hosts, "install new/", "a")
    check_next_level_is_closed(load.client)
    assert f"to orch {NEW}" in hosts.run("d", example("upgrades.md", "upgrade status"))
    assert "stays at" in hosts.run("a", example("upgrades.md", "upgrade finalize"), code=1)
    for name in "ac":  # what each release runs after a move of Ray's head
        hosts.run(name, "orch up")
    follow_page(hosts, "install new/", "bcde")
    assert set(versions(load)) == {NEW}
    check_next_level_is_closed(load.client)
    follow_page(hosts, "install old/", HOSTS)
    assert set(versions(load)) == {OLD}


def upgrade_and_finalize(hosts, load):
    output = follow_page(hosts, "install new/", HOSTS)
    assert "transferring leadership" in output
    assert "writes pause" not in output
    assert FINALIZE in hosts.run("a", example("upgrades.md", "upgrade status"))
    assert f"level {FORMAT_VERSION + 1}" in hosts.run("a", example("upgrades.md", "upgrade finalize"))
    load.client.put("/v1/namespace/team", {"Name": "team", "Color": "red"})
    load.client.put("/v1/paint/default", color="blue")
    for address in load.addresses[: len(SERVERS)]:

        def colors(address=address):
            return [namespace["Color"] for namespace in Client(address, OWNER).get("/v1/namespaces", stale=True).data]

        wait_until(lambda: colors() == ["blue", "red"], "each server to have the new field and command")


def check_no_way_back(hosts, load):
    refused = hosts.run("e", example("upgrades.md", "install old/"), code=1)
    assert "no way back after finalization" in refused
    restart = ("orch", "operator", "upgrade", "restart")
    remote = " ".join((*restart, "-host", hosts.net.address("e"), "-address", "${RAY_ADDRESS:-a:6379}"))
    assert f"has orch {OLD}" in hosts.run("d", f"source /var/lib/orch/ray.env; {remote}", code=1)
    assert "no Ray cluster responds" in hosts.run("d", " ".join((*restart, "-address=127.0.0.1:1")), code=1)
    assert set(versions(load)) == {NEW}


@pytest.mark.parametrize("start", [start_agents, start_own_ray], ids=["agent", "own_ray"])
def test_five_hosts_upgrade_roll_back_and_finalize(start):
    with fresh_hosts(*HOSTS) as hosts:
        try:
            install(hosts)
            start(hosts)
            load = Workload(hosts)
            start_service(hosts, load)
            before = lasting_processes(hosts)
            with load.running():
                began = time.monotonic()
                upgrade_and_go_back(hosts, load)
                upgrade_and_finalize(hosts, load)
                check_no_way_back(hosts, load)
            check_undisturbed(load)
            assert lasting_processes(hosts) == before
            pause = load.pause(began)
            print(f"{len(load.written)} writes, {load.maps} maps, longest pause {pause:.2f} s")
        finally:
            print_logs(hosts)
