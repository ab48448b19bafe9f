"""A mount that never responds delays only the work that needs the mount, and that work names the path."""

from __future__ import annotations

import asyncio
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import count

import pytest

from orch.actors.hosts.host_checks import check_host
from orch.common.integrations.consul import open_agents
from orch.common.interfaces import LogFiles, TaskConfig
from orch.common.limits import deadlines
from orch.common.run_data.bucket import read_key
from orch.common.storage import archive
from orch.common.workers import Workers
from orch.config.settings.records import ClusterSettings
from orch.drivers.containers import registry_login
from orch.drivers.hidden_paths import HiddenPaths
from orch.drivers.processes import qemu_image
from orch.drivers.processes.qemu import QemuDriver
from orch.model.errors import DriverError, OrchError, SystemFailure, UserError
from orch.model.options.drivers import CHROOT_ENV, CNI_CONFIG_DIR
from orch.model.volumes.volume import ClientHostVolume
from orch.node.consul.mesh import consul_program, mesh_attributes
from orch.node.csi import volumes
from orch.node.fs.disk_space import measure
from orch.node.fs.volume_plugins import HostVolumeRequest
from orch.node.host.host_checks import HostCheck
from orch.node.networking.cni import CniNetworks
from orch.node.node_health import CheckProgram
from orch.node.runtime import MAX_STARTERS
from orch.sdk.client.sync_client import Client
from orch.server.regions.credentials import read_credentials
from tests.support.cluster import local_cluster
from tests.support.hung_mount import hung_mount
from tests.support.node import TestNode, job
from tests.support.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="this host allows no FUSE mount")


@pytest.fixture(autouse=True)
def short_deadline(monkeypatch):
    monkeypatch.setattr(deadlines, "DEADLINE", 0.5)


def messages(node, alloc):
    return [event.display_message for event in node.client.runner(alloc.id).state.tasks["main"].events]


def await_event(node, alloc, path):
    wait_until(lambda: f"Waiting for {path}: its file system does not respond" in messages(node, alloc))


@pytest.mark.slow
def test_tasks_wait_for_a_volume_by_name_while_other_tasks_run(tmp_path):
    share = tmp_path / "share"
    with closing(TestNode(tmp_path, host_volumes=(ClientHostVolume(name="v", path=str(share)),))) as node:
        if not (found := node.client.fingerprint().drivers["exec"]).healthy:
            pytest.skip(found.health_description)
        task = {"script": "true", "Driver": "exec", "VolumeMounts": [{"Volume": "v", "Destination": "/data"}]}
        reader = job(task, type="batch", Volumes={"v": {"Name": "v", "Type": "host", "Source": "v"}})
        with hung_mount(share):
            patient, *others = (node.submit(reader) for _ in range(MAX_STARTERS + 2))
            for alloc in (patient, *others):
                await_event(node, alloc, share)
            node.wait(node.submit(job({"script": "true"}, type="batch")), "complete")
            for alloc in others:
                node.stop(alloc)
            for alloc in others:
                assert not node.wait(alloc, "complete").task_states["main"].started_at
        assert node.wait(patient, "complete").task_states["main"].started_at


def test_a_task_that_waits_for_its_program_is_left_to_the_next_agent(tmp_path):
    program = tmp_path / "share/run"
    program.parent.mkdir()
    program.symlink_to("/bin/true")
    with hung_mount(program.parent):
        first = TestNode(tmp_path)
        alloc = first.submit(job({"Config": {"command": str(program)}}, type="batch"))
        await_event(first, alloc, program)
        first.client.shutdown()
        first.client._shared.starters.shutdown()
        first.supervisors.close()
    with closing(TestNode(tmp_path)) as second:
        second.client.recover()
        second.run(alloc, first.jobs[alloc.job_id])
        assert second.wait(alloc, "complete").task_states["main"].started_at


def test_a_node_starts_and_works_with_all_its_directories_on_a_hung_mount(tmp_path):
    share = tmp_path / "share"
    names = ("plugin_dir", "host_volume_plugin_dir", "cni_path", "cni_config_dir", "python.interpreters")
    with hung_mount(share), closing(TestNode(tmp_path, options=dict.fromkeys(names, str(share)))) as node:
        assert node.client.fingerprint().drivers["raw_exec"].healthy
        with pytest.raises(OrchError, match=f"{share} does not respond"):
            node.client.volumes.register("1", "one", str(share))
        assert node.client.volumes.create(HostVolumeRequest(id="2", name="two", plugin="mkdir"))
        node.wait(node.submit(job({"script": "true"}, type="batch")), "complete")


def test_a_hung_volume_is_offered_and_a_hung_key_is_an_error(tmp_path):
    with hung_mount(tmp_path / "share") as share:
        offered = (ClientHostVolume(name="v", path=str(share)),)
        settings = ClusterSettings(data_dir=str(tmp_path), host_volumes=offered)
        checked, [warning] = check_host(settings, False, True, False)
        assert checked.host_volumes == offered and f"{share} does not respond" in warning
        settings = ClusterSettings(data_dir=str(tmp_path), node_options={"vault.ca_file": f"{share}/ca.pem"})
        with pytest.raises(UserError, match=f"vault.ca_file: the file system of {share}/ca.pem does not respond"):
            check_host(settings, False, True, False)


def test_plugins_checks_and_measurements_give_up(tmp_path):
    share = tmp_path / "share"
    share.mkdir()
    (share / "net.conf").write_text('{"name": "net", "type": "none"}')
    networks = CniNetworks(tmp_path / "cni", config_dir=str(share))
    assert networks.names() == ("net",)
    with hung_mount(share):
        assert networks.names() == ("net",)
        with pytest.raises(DriverError, match=f"{share} does not respond"):
            networks.add("a", "net", "", {}, {})
        with pytest.raises(SystemFailure, match=f"{share} does not respond"):
            volumes._make_directory(share)
        result = CheckProgram(HostCheck(name="c", command=(f"{share}/check",))).run()
        assert result.code is None and f"{share}/check does not respond" in result.message
        assert measure(str(tmp_path)).is_partial
    wait_until(lambda: not measure(str(tmp_path)).is_partial)


def test_a_hung_path_holds_one_thread(tmp_path):
    calls = []
    with hung_mount(tmp_path / "share") as share:
        for _ in range(20):
            with pytest.raises(deadlines.PathHangs):
                deadlines.within_deadline(share, lambda: (calls.append(None), share.stat()))
        assert len(calls) == 1


def test_work_that_computes_or_makes_progress_has_no_deadline(tmp_path, monkeypatch):
    monkeypatch.setattr(deadlines, "TICK", 0.001)
    ticks, is_over = count(), threading.Event()

    def progress():
        if (tick := next(ticks)) > 50:
            is_over.set()
        return tick

    assert deadlines.within_deadline(tmp_path, lambda: is_over.wait(TIMEOUT), seconds=0.005, progress=progress)
    assert deadlines._waits_for_cpu(threading.current_thread())


def test_a_start_that_blocks_for_an_unknown_reason_gives_up_its_seat():
    pool, has_begun, may_end = Workers(1, "test", blocked=1), threading.Event(), threading.Event()
    try:
        pool.submit(lambda: (has_begun.set(), may_end.wait(TIMEOUT)))
        assert has_begun.wait(TIMEOUT)
        second = pool.submit(lambda: "ran")
        pool.release_overdue(10 * TIMEOUT)
        assert not second.running() and not second.done()
        pool.release_overdue(0)
        assert second.result(TIMEOUT) == "ran"
    finally:
        may_end.set()
        pool.shutdown()
    assert not pool._backlog.running


@pytest.mark.slow
def test_a_task_waits_for_a_mount_below_its_read_only_volume(tmp_path):
    volume = ClientHostVolume(name="v", path=str(tmp_path / "share"), read_only=True)
    with closing(TestNode(tmp_path, host_volumes=(volume,))) as node:
        if not (found := node.client.fingerprint().drivers["exec"]).healthy:
            pytest.skip(found.health_description)
        task = {"script": "true", "Driver": "exec", "VolumeMounts": [{"Volume": "v", "Destination": "/data"}]}
        with hung_mount(tmp_path / "share/inner") as inner:
            alloc = node.submit(job(task, type="batch", Volumes={"v": {"Name": "v", "Type": "host", "Source": "v"}}))
            wait_until(lambda: str(inner) in str(messages(node, alloc)))
            assert messages(node, alloc)[-1].startswith(f"Waiting for {inner}")
        assert node.wait(alloc, "complete").task_states["main"].started_at


@pytest.mark.slow
def test_a_driver_names_a_hung_directory_of_chroot_env(tmp_path):
    share = tmp_path / "share"
    options = {CHROOT_ENV.name: f"/bin,/etc,/lib,/lib64,/usr,{share}"}
    with ExitStack() as stack:
        with hung_mount(share):
            node = stack.enter_context(closing(TestNode(tmp_path, options=options)))
            assert f"{share} does not respond" in node.client.fingerprint().drivers["exec"].health_description
        wait_until(lambda: str(share) not in node.client.fingerprint().drivers["exec"].health_description)


@pytest.mark.slow
@pytest.mark.timeout(40)
async def test_a_server_works_while_its_audit_log_hangs(tmp_path):
    share = tmp_path / "share"
    options = {"audit.enabled": "1", "audit.path": f"{share}/audit.log"}

    def use(client):
        with hung_mount(share):
            with pytest.raises(OrchError, match=f"{share}/audit.log does not respond"):
                client.put("/v1/namespace/early", {"Name": "early"})
            assert len(client.get("/v1/namespaces").data) == 1
            assert "does not respond" in str(client.get("/v1/operator/hardening").data)
        wait_until(lambda: deadlines.responds(share / "audit.log"))
        client.put("/v1/namespace/late", {"Name": "late"})

    async with local_cluster(tmp_path, nodes=0, schedulers=0, http=True, server_options=options) as cluster:
        await asyncio.to_thread(use, Client(cluster.address))
    lines = (share / "audit.log").read_text().splitlines()
    assert "early" in lines[0] and "late" in lines[-1]


@pytest.mark.timeout(20)
@pytest.mark.parametrize("is_open", [False, True])
async def test_a_hung_archive_fails_and_is_named(tmp_path, monkeypatch, is_open):
    monkeypatch.setattr(deadlines, "RECENT", 0.0)
    store = archive.Archive({"archive.url": f"{tmp_path}/share/archive"})
    if is_open:
        assert await store.get("object") is None
    with (
        hung_mount(tmp_path / "share") as share,
        pytest.raises(SystemFailure, match=f"{share}/archive does not"),
    ):
        await store.put("object", b"content")
    wait_until(lambda: deadlines.responds(share / "archive"))
    assert await store.get("object") is None


def test_a_hung_key_or_certificate_is_named(tmp_path):
    with hung_mount(tmp_path / "share") as share:
        with pytest.raises(OSError, match=f"{share}/key does not respond"):
            read_key(f"{share}/key", "run_data.credentials_file")
        files = {f"tls.{name}_file": f"{share}/key" for name in ("ca", "cert", "key")}
        with pytest.raises(UserError, match=f"{share}/key does not respond"):
            read_credentials({"region": "eu", "tls.http": "true", **files})


@pytest.mark.slow
def test_an_allocation_waits_for_a_hung_directory_of_cni(tmp_path):
    share = tmp_path / "share"
    with closing(TestNode(tmp_path, options={CNI_CONFIG_DIR.name: str(share)})) as node:
        with hung_mount(share):
            alloc = node.submit(job({"script": "true"}, type="batch", Networks=[{"Mode": "cni/absent"}]))
            await_event(node, alloc, share)
        wait_until(lambda: 'has no network "absent"' in str(messages(node, alloc)))


@pytest.mark.slow
def test_a_hung_private_path_delays_only_the_tasks_that_would_see_the_path(tmp_path, monkeypatch):
    """Every node hides the servers' `archive.url`, `run_data.url` and `audit.path`."""
    monkeypatch.setattr(deadlines, "RECENT", 0.0)
    private = tmp_path / "share/archive"
    private.mkdir(parents=True)
    (private / "secret").touch()
    volume = ClientHostVolume(name="v", path=str(private.parent))
    with closing(TestNode(tmp_path, private_paths=(str(private),), host_volumes=(volume,))) as node:
        if not (found := node.client.fingerprint().drivers["exec"]).healthy:
            pytest.skip(found.health_description)
        task = {"script": "test -d /data/archive && test ! -e /data/archive/secret", "Driver": "exec"}
        task["VolumeMounts"] = [{"Volume": "v", "Destination": "/data"}]
        with hung_mount(private):
            alloc = node.submit(job(task, type="batch", Volumes={"v": {"Name": "v", "Type": "host", "Source": "v"}}))
            await_event(node, alloc, private)
            node.wait(node.submit(job({"script": "true", "Driver": "exec"}, type="batch")), "complete")
        node.wait(alloc, "complete")


@pytest.mark.slow
@pytest.mark.parametrize("through_link", [False, True])
def test_an_agent_that_starts_beside_a_hung_private_path_runs_isolated_tasks(tmp_path, through_link):
    share = tmp_path / "mounts/share"
    (share / "archive").mkdir(parents=True)
    (share / "archive/secret").touch()
    (tmp_path / "link").symlink_to("mounts/share")
    private = (tmp_path / "link" if through_link else share) / "archive"
    volume = ClientHostVolume(name="v", path=str(share.parent))
    with ExitStack() as hung:
        hung.enter_context(hung_mount(share))
        with closing(TestNode(tmp_path, private_paths=(str(private),), host_volumes=(volume,))) as node:
            found = node.client.fingerprint().drivers["exec"]
            assert "does not respond" not in found.health_description
            if not found.healthy:
                pytest.skip(found.health_description)
            task = {"script": "test -d /data/share/archive && test ! -e /data/share/archive/secret", "Driver": "exec"}
            task["VolumeMounts"] = [{"Volume": "v", "Destination": "/data"}]
            alloc = node.submit(job(task, type="batch", Volumes={"v": {"Name": "v", "Type": "host", "Source": "v"}}))
            await_event(node, alloc, share / "archive")
            node.wait(node.submit(job({"script": "true", "Driver": "exec"}, type="batch")), "complete")
            hung.close()
            node.wait(alloc, "complete")


@pytest.mark.parametrize("damage", [None, b"", b"[1]", b"\xff"])
def test_a_later_agent_hides_the_target_of_a_link_on_a_hung_mount(tmp_path, monkeypatch, caplog, damage):
    monkeypatch.setattr(deadlines, "RECENT", 0.0)
    link, cache = tmp_path / "share/link", tmp_path / "cache"
    link.parent.mkdir()
    link.symlink_to(tmp_path / "keys")
    assert HiddenPaths([str(link)], cache).resolved() == {tmp_path / "keys"}
    if damage is not None:
        cache.write_bytes(damage)
    later = HiddenPaths([str(link)], cache)
    with hung_mount(link.parent):
        assert later.resolved() == ({link, tmp_path / "keys"} if damage is None else {link})
    assert ("is not followed" in caplog.text) == (damage is not None)
    wait_until(lambda: later.resolved() == {tmp_path / "keys"})


def test_a_link_that_now_leads_to_a_hung_mount_hides_its_new_target(tmp_path, monkeypatch):
    monkeypatch.setattr(deadlines, "RECENT", 0.0)
    link, cache, share = tmp_path / "link", tmp_path / "cache", tmp_path / "share"
    share.mkdir()
    link.symlink_to("old")
    assert HiddenPaths([str(link)], cache).resolved() == {tmp_path / "old"}
    link.unlink()
    link.symlink_to("share/archive")
    with hung_mount(share):
        assert share / "archive" in HiddenPaths([str(link)], cache).resolved()


def test_a_task_waits_for_a_directory_of_its_path(tmp_path):
    def submit(path):
        return node.submit(job({"Config": {"command": "true"}, "Env": {"PATH": path}}, type="batch"))

    with closing(TestNode(tmp_path)) as node:
        with hung_mount(tmp_path / "share") as share:
            alloc = submit(f"{share}:/bin")
            await_event(node, alloc, share)
            node.wait(submit(f"/bin:{share}"), "complete")
        node.wait(alloc, "complete")


def test_a_driver_names_a_hung_directory_of_the_agents_path(tmp_path, monkeypatch):
    with closing(TestNode(tmp_path)) as node, ThreadPoolExecutor(1) as thread, hung_mount(tmp_path / "share") as share:
        with monkeypatch.context() as patch:
            patch.setenv("PATH", str(share))
            error = thread.submit(QemuDriver(node.supervisors).fingerprint).exception(TIMEOUT)
        assert f"{share} does not respond" in str(error)


def read_consul_token(path):
    options = {"consul.address": f"unix://{path.parents[1]}/absent.sock", "consul.token_file": str(path)}
    open_agents(options)["default"].read("/v1/agent/self")


def read_registry_logins(path):
    registry_login._read(str(path))


def find_image(path):
    places = dict.fromkeys(("task_dir", "alloc_dir"), str(path.parents[1]))
    logs = LogFiles(folder="", name="")
    task = TaskConfig(id="t", alloc_id="a", task_name="t", logs=logs, config={"image_path": "/disk.img"}, **places)
    qemu_image.drive_source(task, [str(path)])


def find_consul(path):
    options = {"consul.program": str(path)}
    assert "consul.grpc" in mesh_attributes({"consul.grpc": "8502"}, options)
    consul_program(options)


@pytest.mark.parametrize("use", [read_consul_token, read_registry_logins, find_image, find_consul])
def test_a_path_that_is_read_for_each_use_is_named(tmp_path, use):
    with ThreadPoolExecutor(1) as thread, hung_mount(tmp_path / "share") as share:
        assert f"{share}/file does not respond" in str(thread.submit(use, share / "file").exception(TIMEOUT))
