"""Node options of the container drivers that Nomad's scenarios cannot show, with real docker and podman."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest
from docker.errors import NotFound

from orch.drivers.containers.driver import ContainerDriver
from orch.drivers.containers.images import Images
from orch.drivers.containers.policy import ContainerPolicy
from orch.model.errors import DriverError
from orch.node.processes.executor import Supervisors
from tests.drivers.containers.engines import Containers, engine, images, only, run  # noqa: F401
from tests.support import certificates
from tests.support.cgroup_files import in_cgroup
from tests.support.docker import PrivateDaemon
from tests.support.ports import free_port
from tests.support.registry import Registry
from tests.support.wait import wait_until

pytestmark = pytest.mark.extended


def configure(containers: Containers, options: dict[str, str]) -> None:
    policy = vars(ContainerPolicy.of(options, containers.name))
    containers.allow(**{name: value for name, value in policy.items() if name != "driver"})


def test_log_collection_can_be_disabled(run: Containers) -> None:  # noqa: F811
    assert run.printed({}, "echo a") == ["a"]
    configure(run, {f"{run.name}.disable_log_collection": "1"})
    assert run.printed({}, "echo a") == []


def test_a_pull_without_progress_fails(run: Containers, images: Registry, monkeypatch) -> None:  # noqa: F811
    configure(run, {"docker.pull_activity_timeout": "2s"})
    monkeypatch.setattr(images, "stops_at", "/manifests/")
    with pytest.raises(DriverError, match="no progress for 2 s"):
        run.start({"image": images.image})


@only("podman")
def test_podman_has_its_own_defaults(run: Containers) -> None:  # noqa: F811
    configure(run, {"podman.dns_servers": "127.0.0.9", "docker.logging.type": "none"})
    assert run.printed({}, "grep nameserver /etc/resolv.conf") == ["nameserver", "127.0.0.9"]
    assert run.printed({"dns_servers": ["127.0.0.8"]}, "grep nameserver /etc/resolv.conf")[1:] == ["127.0.0.8"]
    configure(run, {"podman.logging.driver": "none"})
    assert run.inspect(run.start({}))["HostConfig"]["LogConfig"]["Type"] == "none"


@only("podman")
def test_a_memory_reservation_is_applied_unless_the_node_says_so(run: Containers) -> None:  # noqa: F811
    running = run.start({"memory_reservation": "20m"})
    (limit,) = run.inside(running, in_cgroup("memory.low", "memory/memory.soft_limit_in_bytes"))
    assert (limit == str(20 << 20)) != ("driver.podman.memory_reservation" in run.driver.fingerprint().attributes)


def test_tls_verifies_both_sides(supervisors: Supervisors, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for directory, role in (("own", "-server"), ("own", "-cli"), ("other", "-cli")):
        certificates.make(tmp_path / directory, role)
    own, other = (certificates.client_tls(tmp_path / name) for name in ("own", "other"))
    server, endpoint = certificates.server_options(tmp_path / "own"), f"tcp://127.0.0.1:{free_port()}"
    flags = (f"--tlscacert={own.ca}", f"--tlscert={server['tls.cert_file']}", f"--tlskey={server['tls.key_file']}")

    def health(**files: str) -> str:
        policy = ContainerPolicy.of({f"docker.tls.{name}": path for name, path in files.items()}, "docker")
        return ContainerDriver(supervisors, endpoint, policy=policy).fingerprint().health_description

    with PrivateDaemon(flags=(f"--host={endpoint}", "--tlsverify", *flags)):
        assert health(ca=own.ca, cert=own.cert, key=own.key) == "Healthy"
        assert "certificate verify failed" in health(ca=other.ca, cert=own.cert, key=own.key)
        assert "unreachable with TLS" in health(ca=own.ca, cert=other.cert, key=other.key)
        assert "unreachable with TLS" in health(ca=str(tmp_path / "missing"))
        for name in ("ca", "cert", "key"):
            (tmp_path / f"{name}.pem").symlink_to(getattr(own, name))
        monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
        monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
        assert health() == "Healthy"


def test_a_kept_image_follows_its_tag_and_leaves_no_old_copy(run, images, tmp_path, monkeypatch):  # noqa: F811
    store = Images(run.api, run.driver._address, remove_delay=0.01, has_room=lambda: True)

    def use() -> str:
        name = store.provide({"image": images.image}, str(tmp_path), print, threading.Event(), namespace="a")
        store.release(images.image)
        wait_until(lambda: images.image in store._overdue, "the end of the delay")
        return str(run.api.inspect_image(name)["Id"])

    try:
        first = use()
        assert use() == first
        monkeypatch.setattr(images, "answer", Registry("", Path(__file__)).answer)
        assert use() != first
        with pytest.raises(NotFound):
            run.api.inspect_image(first)
    finally:
        store.remove(images.image)
