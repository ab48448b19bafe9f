"""Statements of Nomad's manual about blocks, drivers and commands that one node can show."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests.scenarios.documented import MARKS, add, add_commands, check_rule, check_task
from tests.scenarios.documented_commands import COMMANDS
from tests.scenarios.documented_flags import FLAGS
from tests.scenarios.documented_rules import RULES
from tests.scenarios.documented_tasks import CASES, DOCKER_PLUGIN, JAVA, PROBE, TEMPLATES
from tests.support.configured_cluster import HAS_PODMAN, configured_cluster
from tests.support.docker import docker_daemon
from tests.support.podman import podman_service
from tests.support.scenarios import NO_RETRY, Run, Scenarios, block

pytestmark = MARKS


@contextmanager
def cluster(directory: Path) -> Iterator[str]:
    with ExitStack() as stack:
        docker = block(
            "config", block("gc", image=False), pids_limit=500, endpoint=stack.enter_context(docker_daemon())
        )
        node = block('plugin "docker"', docker)
        if HAS_PODMAN:
            node += block(
                'plugin "nomad-driver-podman"', block("config", socket_path=stack.enter_context(podman_service()))
            )
        if shutil.which("javac"):
            (directory / "Probe.java").write_text(PROBE)
            for command in ("javac -d classes Probe.java", "jar cfe classes/probe.jar Probe -C classes Probe.class"):
                subprocess.run(command.split(), cwd=directory, check=True)
            node += block("client", block('host_volume "classes"', path="@DIR@/classes"))
        yield stack.enter_context(configured_cluster(directory, {"a": node}))


def check_java(config: str, expected: str, run: Run) -> None:
    mount = block("volume_mount", volume="classes", destination="/classes")
    main = block('task "main"', block("config", config), block("resources", memory=200), mount, driver="java")
    run.group("batch", NO_RETRY, block('volume "classes"', type="host", source="classes"), main)
    assert run.output() == expected


scenarios = Scenarios(cluster=cluster)
test_scenario = scenarios.test
for driver, cases in CASES.items():
    for name, case in cases.items():
        missing = "podman" if driver == "podman" and not HAS_PODMAN else ""
        add(scenarios, f"{driver}-{name}", [f"driver {driver}"], partial(check_task, driver, case), missing=missing)
for name, case in DOCKER_PLUGIN.items():
    add(scenarios, f"docker-{name}", ["plugin docker"], partial(check_task, "docker", case))
for name, case in TEMPLATES.items():
    add(scenarios, f"rendered-{name}", ["block template"], partial(check_task, "raw_exec", case))
for name, (config, expected) in JAVA.items():
    missing = "" if shutil.which("javac") else "a JDK"
    add(scenarios, f"java-{name}", ["driver java"], partial(check_java, config, expected), missing=missing)
for (page, name), rule in RULES.items():
    add(scenarios, f"{page}-{name}", [f"block {page}"], partial(check_rule, rule))
add_commands(scenarios, COMMANDS | FLAGS)
