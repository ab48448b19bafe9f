"""The Terraform module's output boots a Debian 12 guest through cloud-init. The tests share that boot.

The disk image is built once, below ORCH_GUEST_DIR if that is set.
"""

import json
import os
import re
import shutil
import subprocess
import uuid
from pathlib import Path

import pytest

from tests.deploy.cloud_guest import PYTHON, SERVER, build_wheels, copy_python, install_dependencies, make_disk, site
from tests.deploy.provisioning import DEPLOY, apply, tofu
from tests.support.guest import SCRIPT
from tests.support.marks import needs_root
from tests.support.programs import program
from tests.support.wait import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.timeout(2400), needs_root]

VARIABLES = {
    "server_addresses": [SERVER],
    "wheel_url": None,
    "wheel_directory": "/opt/orch/wheels",
    "setup_command": f"mkdir /opt/orch; mount LABEL=orch /opt/orch; ln -s /opt/orch/python/bin/{PYTHON} /usr/local/bin",
    "token_command": "cat /opt/orch/secret",
    "client_groups": {"lab": {"node_class": "small", "meta": {"rack": "r1"}}},
    "packages": ["runc", "iptables", "docker.io", "busybox-static"],
}
IMAGE = "mkdir bin; cp /bin/busybox bin; ln -s busybox bin/sh; ln -s busybox bin/sleep; tar c bin"
COMPETE = """
cd /sys/fs/cgroup
until [ $(cat orch/cpu.weight) = 67 ] && [ $(cat orch.slice/cpu.weight) = 133 ]; do sleep 0.5; done
echo $(cat orch/memory.low orch.slice/memory.low)
process=orch/ALLOC.exec
container=$(dirname $(find orch.slice -name cgroup.procs ! -path '*conmon*' | xargs grep -l .))
used() { sed -n 's/^usage_usec //p' $1/cpu.stat; }
for group in $process $container; do
    sh -c 'echo 0 > $0/cgroup.procs; while :; do :; done' $group > /dev/null 2>&1 &
    spinning="$spinning $!"
done
sleep 0.2
first=$(used $process) second=$(used $container)
sleep 1
echo $(($(used $process) - first)) $(($(used $container) - second))
kill $spinning
"""


def render(directory):
    """The user data of the server and of the guest."""
    module = shutil.copytree(DEPLOY, directory / "deploy") / "terraform"
    for done in (tofu(module, "init"), apply(module, **VARIABLES)):
        assert done.returncode == 0, done.stdout + done.stderr
    outputs = json.loads(tofu(module, "output", "-json").stdout)
    return outputs["server_cloud_init"]["value"], outputs["client_cloud_init"]["value"]["lab"]


@pytest.fixture(scope="module")
def booted(tmp_path_factory):
    """The guest has joined the server."""
    directory = tmp_path_factory.mktemp("boot")
    program("qemu-system-x86_64")
    server, client = render(directory)
    image = Path(os.environ.get("ORCH_GUEST_DIR") or directory) / "cloud"
    if not (image / "disk").exists():
        program("debootstrap")
        subprocess.run([SCRIPT, "build-cloud", image], check=True)
    disk = directory / "orch"
    copy_python(disk / "python")
    build_wheels(disk / "wheels")
    install_dependencies(disk / "wheels", disk)
    with site() as made:
        (disk / "secret").write_text(made.ray_token)
        made.boot(image, client, make_disk(disk, "orch", "3G"))
        made.start_server(server)
        wait_until(lambda: re.search(r"Cloud-init .* finished", made.console()), "cloud-init", 1500, interval=2)
        assert "Successfully installed orch-" in made.console()
        assert "Failed to run module" not in made.console()
        wait_until(lambda: any(node["Status"] == "ready" for node in made.get("nodes") or ()), "the node", 900)
        yield made


def start(booted, name, kind, *tasks, until="running"):
    """Run a job with these tasks, and return its allocation's ID."""
    job = {"ID": name, "Type": kind, "TaskGroups": [{"Name": "g", "Tasks": tasks}]}
    job["TaskGroups"][0]["RestartPolicy"] = {"Attempts": 0, "Mode": "fail"}
    job["TaskGroups"][0]["ReschedulePolicy"] = {"Attempts": 0, "Unlimited": False}
    booted.orch("job", "run", "-detach", "-json", "-", text=json.dumps({"Job": job}))

    def reached():
        for alloc in booted.get(f"job/{name}/allocations") or ():
            assert alloc["ClientStatus"] != "failed", json.dumps(alloc["TaskStates"])
            states = {state["State"] for state in (alloc["TaskStates"] or {}).values()}
            if alloc["ClientStatus"] == until and "pending" not in states:
                return alloc["ID"]
        return None

    return wait_until(reached, f"the job {name}", 600)


def task(driver, script, config=None, **resources):
    config = {"command": "/bin/sh", "args": ["-c", script], **(config or {})}
    return {"Name": driver, "Driver": driver, "Config": config, "Resources": {"CPU": 50, "MemoryMB": 200} | resources}


def output_of(booted, script, driver="raw_exec"):
    alloc = start(booted, f"script-{uuid.uuid4()}", "batch", task(driver, f"set -e; {script}"), until="complete")
    return booted.orch("alloc", "logs", alloc)


def test_the_host_joins_as_its_group_says_and_runs_a_job(booted):
    (stub,) = booted.get("nodes")
    node = booted.get(f"node/{stub['ID']}")
    assert (node["Name"], node["Datacenter"], node["NodeClass"]) == ("worker", "east", "small")
    assert node["Meta"]["rack"] == "r1"
    assert output_of(booted, "echo $NOMAD_DC; busybox uname -r", "exec").split() == [
        "east",
        node["Attributes"]["kernel.version"],
    ]


def test_the_agent_is_an_enabled_service_and_only_root_reads_the_token(booted):
    script = "systemctl is-enabled orch; systemctl show -P NRestarts orch; stat -c %a:%U /etc/orch/ray-token"
    assert output_of(booted, script).split() == ["enabled", "0", "600:root"]


@pytest.mark.parametrize("engine", ["docker", "podman"])
def test_weights_and_reservations_hold_between_a_process_and_a_container(booted, engine):
    booted.orch("operator", "scheduler", "set-config", "-memory-oversubscription=true")
    output_of(booted, f"{IMAGE} | {engine} import - localhost/busybox:1")
    container = {"image": "localhost/busybox:1", "network_mode": "none"}
    alloc = start(
        booted,
        engine,
        "service",
        task("exec", "exec sleep 9999", CPU=100, MemoryMB=32, MemoryMaxMB=64),
        task(engine, "exec sleep 9999", container, CPU=300, MemoryMB=48, MemoryMaxMB=64),
    )
    try:
        settings, used = output_of(booted, COMPETE.replace("ALLOC", alloc)).splitlines()
    finally:
        booted.orch("job", "stop", "-detach", engine)
    assert settings.split() == [str(32 << 20), str(48 << 20)]
    process, contained = map(int, used.split())
    assert 1.6 < contained / process < 2.4, "300 MHz, against 100 MHz and the script's 50"
    output_of(booted, "cd /sys/fs/cgroup; until [ $(cat orch/memory.low) = 0 ]; do sleep 1; done")
