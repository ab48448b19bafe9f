"""Statements of Nomad's manual about container plugins: a node with many settings, which reaches Docker through TLS."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from docker import APIClient

from tests.scenarios.documented import MARKS, Case, add, add_commands, check_task, differs
from tests.scenarios.documented_tasks import PORT, namespace_is
from tests.support import certificates
from tests.support.cgroup_files import in_cgroup
from tests.support.configured_cluster import HAS_PODMAN, configured_cluster
from tests.support.docker import IMAGE, PrivateDaemon, make_image
from tests.support.podman import podman_service
from tests.support.ports import free_port
from tests.support.registry import Registry, registry
from tests.support.scenarios import FOREVER, NO_RETRY, Json, Run, Scenarios, block

pytestmark = MARKS
LOGGING: Final = {"max-file": "3", "max-size": "1m"}
DAEMONS: Final[dict[str, str]] = {}
"""The Unix socket of each driver's daemon, while the cluster runs."""


@contextmanager
def cluster(directory: Path) -> Iterator[str]:
    for role in ("-server", "-cli"):
        certificates.make(directory / "tls", role)
    server, client = certificates.server_options(directory / "tls"), certificates.client_tls(directory / "tls")
    endpoint = f"tcp://127.0.0.1:{free_port()}"
    flags = (f"--tlscacert={client.ca}", f"--tlscert={server['tls.cert_file']}", f"--tlskey={server['tls.key_file']}")
    with ExitStack() as stack:
        DAEMONS["docker"] = stack.enter_context(
            PrivateDaemon(flags=(f"--host={endpoint}", "--tlsverify", *flags))
        ).address
        make_image(DAEMONS["docker"])
        docker = block(
            "config",
            block("tls", ca=client.ca, cert=client.cert, key=client.key),
            block("logging", block("config", **LOGGING), type="json-file"),
            block("gc", image_delay="1s"),
            block("volumes", enabled=True),
            endpoint=endpoint, allow_privileged=True, allow_caps=["chown", "net_raw"], extra_labels=["task*"],
            image_pull_timeout="20s", oom_score_adj=200,
        )  # fmt: skip
        node = block('plugin "docker"', docker)
        if HAS_PODMAN:
            DAEMONS["podman"] = stack.enter_context(podman_service())
            podman = block("config", socket_path=DAEMONS["podman"], extra_labels=["job_name"])
            node += block('plugin "nomad-driver-podman"', podman)
        yield stack.enter_context(configured_cluster(directory, {"a": node}))


scenarios = Scenarios(cluster=cluster)
test_scenario = scenarios.test

CASES: Final = {
    "allowed_capabilities": Case("grep CapEff /proc/self/status", "CapEff: 0000000000002001", 'cap_add = ["net_raw"]'),
    "other_capability": Case("true", "FAILED", 'cap_add = ["kill"]'),
    "host_path": Case("ls /v", "passwd", 'volumes = ["/etc/passwd:/v/passwd:ro"]'),
    "named_volume": Case("touch /v/a; ls /v", "a", 'volumes = ["@JOB@:/v"]\nvolume_driver = "local"'),
    "volume_mount": Case("touch /v/a; ls /v", "a", block("mount", source="@JOB@", target="/v")),
    "device": Case("head -c1 /dev/a | wc -c", "1", 'devices = [{host_path = "/dev/zero", container_path = "/dev/a"}]'),
    "oom_score_adj": Case("cat /proc/self/oom_score_adj", differs("plugin's `oom_score_adj`", orch="200", nomad="0")),
    "own_oom_score_adj": Case("cat /proc/self/oom_score_adj", "300", "oom_score_adj = 300"),
    **{f"{kind}_mode": Case(namespace_is(kind), "host", f'{kind}_mode = "host"') for kind in ("pid", "ipc", "uts")},
    "network_mode": Case(namespace_is("net"), "host", 'network_mode = "host"'),
    "cgroupns": Case(namespace_is("cgroup"), "own", 'cgroupns = "private"'),
    "no_swap": Case(in_cgroup("memory.swap.max", "memory/memory.memsw.limit_in_bytes") + " | sed s/67108864/0/", "0"),
    "bridge_address": Case("echo $A | tr -cd .", "...", task=block("env", A="${attr.driver.docker.bridge_ip}")),
}
INSPECTED: Final[dict[tuple[str, str], tuple[str, str, Any]]] = {
    ("docker", "logging_of_the_node"): ("", "HostConfig/LogConfig/Config", LOGGING),
    ("docker", "own_logging"): (block("logging", type="local"), "HostConfig/LogConfig/Type", "local"),
    ("docker", "extra_labels"): ("", "Config/Labels/com.hashicorp.nomad.task_group_name", "g"),
    ("docker", "interpolated_label"): (block("labels", a="${NOMAD_TASK_NAME}"), "Config/Labels/a", "main"),
    ("docker", "interactive"): ("interactive = true", "Config/OpenStdin", True),
    ("docker", "no_health_check"): (block("healthchecks", disable=True), "Config/Healthcheck/Test", ["NONE"]),
    ("docker", "cpu_shares"): ("", "HostConfig/CpuShares", 2000),
    ("docker", "soft_cpu_limit"): ("", "HostConfig/CpuQuota", 0),
    ("docker", "cpu_period"): ("cpu_hard_limit = true\ncpu_cfs_period = 1000000", "HostConfig/CpuPeriod", 1000000),
    ("docker", "soft_memory_limit"): ("memory_hard_limit = 128", "HostConfig/MemoryReservation", 64 << 20),
    ("docker", "tcp_and_udp"): ('ports = ["web"]', "Config/ExposedPorts", {"80/tcp": {}, "80/udp": {}}),
    ("podman", "extra_labels"): ("", "Config/Labels/com.hashicorp.nomad.job_name", "@JOB@"),
    ("podman", "memory_reservation"): ('memory_reservation = "20m"', "HostConfig/MemoryReservation", 20 << 20),
    ("podman", "labels"): ('labels = { a = "1" }', "Config/Labels/a", "1"),
    ("podman", "cpu_period"): ("cpu_hard_limit = true\ncpu_cfs_period = 1000000", "HostConfig/CpuPeriod", 1000000),
}
"""A task's `config`, a path in what the daemon reports about the container, and the value there."""
ANY_KERNEL = block("constraint", attribute="${attr.driver.podman.memory_reservation}", operator="!=", value="any")
"""Replaces the implied constraint, since these tests read the daemon's settings and not the kernel's."""


def daemon(driver: str = "docker") -> closing[APIClient]:
    return closing(APIClient(DAEMONS[driver], version="auto" if driver == "docker" else "1.41"))


def submit(run: Run, config: str = "", *, driver: str = "docker", image: str = IMAGE, script: str = FOREVER) -> None:
    config = block("config", config, image=image, args=["sh", "-c", script])
    main = block('task "main"', config, block("resources", cpu=2000, memory=64), driver=driver)
    run.group("batch", NO_RETRY, PORT, ANY_KERNEL, main)


def check_inspected(driver: str, config: str, path: str, expected: Any, run: Run) -> None:
    submit(run, config, driver=driver)
    with daemon(driver) as client:
        found: Json = client.inspect_container(f"main-{run.alloc('running')['ID']}")
    for key in path.split("/"):
        found = found[key]
    assert found == (run.job if expected == "@JOB@" else expected)


def served(run: Run) -> Registry:
    return run.cleanup.enter_context(registry(Path(shutil.which("busybox") or "")))


def unused_image_is_removed_after_the_delay(run: Run) -> None:
    image = served(run).image
    submit(run, image=f"https://{image}", script="trap 'exit 0' TERM; while :; do :; done")
    run.alloc("running")
    with daemon() as client:
        assert client.images(image)
        run.stop()
        run.until(lambda: not client.images(image), "the image's removal")


def pull_is_cancelled(config: str, limit: str, run: Run) -> None:
    images = served(run)
    images.stops_at = "/blobs/"
    submit(run, config, image=images.image)
    assert run.finished()["ClientStatus"] == "failed" and images.is_waiting.is_set()
    messages = " ".join(event["DisplayMessage"] for event in run.state()["Events"])
    assert differs("task event messages", orch=f"longer than {limit} s", nomad="deadline exceeded") in messages


for name, case in CASES.items():
    add(scenarios, f"docker-{name}", ["plugin docker"], partial(check_task, "docker", case))
for (driver, name), row in INSPECTED.items():
    missing = "podman" if driver == "podman" and not HAS_PODMAN else ""
    add(
        scenarios,
        f"inspected-{driver}-{name}",
        [f"driver {driver}"],
        partial(check_inspected, driver, *row),
        missing=missing,
    )
add(scenarios, "docker-image_delay", ["plugin docker"], unused_image_is_removed_after_the_delay)
add(scenarios, "docker-pull_timeout_of_the_node", ["plugin docker"], partial(pull_is_cancelled, "", "20"))
add(
    scenarios,
    "docker-own_pull_timeout",
    ["driver docker"],
    partial(pull_is_cancelled, 'image_pull_timeout = "9s"', "9"),
)
_IN_DOCKER: Final = f"""sed -i 's/raw_exec/docker/; s|^command = "/bin/sh"|&\\nimage = "{IMAGE}"|' job.hcl; up;"""
add_commands(
    scenarios,
    {
        "exec_and_logs_through_tls": (
            _IN_DOCKER
            + "eventually logged; n alloc logs $A main; seq 100000 | n alloc exec -task main $A cat | tail -1;"
            "code alloc exec -task main $A sh -c 'exit 7'",
            "1 2 3 100000 7",
        )
    },
)
