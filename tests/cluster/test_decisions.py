"""What `up` decides from disks, files, labels and flags, and that a wrong input changes nothing.

Ray only carries functions to hosts. Here they run in this process, with a home and a configuration for each host.
tests/cluster runs the same code on Ray.
"""

from __future__ import annotations

import socket
import tarfile
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import zstandard
from msgspec.structs import replace
from ray.exceptions import GetTimeoutError

from orch import cluster
from orch.actors import supervisor
from orch.actors.hosts import host_calls
from orch.actors.hosts.disks import prepare
from orch.actors.hosts.ray_launcher import RayLauncher
from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Host
from orch.cluster import readiness
from orch.cluster.changes import KEYRING, Changes, newest
from orch.cluster.effective import effective
from orch.cluster.ray_checks import check_ray, check_token
from orch.common.installation import own_release
from orch.common.protocols.to_any import Description
from orch.common.storage.data_dir import Identity, read_identity
from orch.common.storage.keyring import Keyring
from orch.common.storage.wal import WriteAheadLog
from orch.config.files import Setting
from orch.config.files.labels import from_labels
from orch.config.files.layers import ACL, TLS
from orch.config.settings.records import ClusterSettings, NodeSettings, ServerSettings
from orch.config.settings.stored import StoredSettings, write_settings
from orch.core.raft.messages import Entry, EntryKind
from orch.model.command import RootKeyUpsert
from orch.model.encoding.codec import encode_command, pack, unpack
from orch.model.errors import Conflict, OrchError, SystemFailure, Timeout, UserError
from tests.support.ports import free_port
from tests.support.ray_release import pretend_ray


@dataclass
class Site:
    """Three hosts. `up` records the actors that it would start, and behaves as after `orch down`."""

    root: Path
    labels: dict[str, dict[str, str]] = field(default_factory=lambda: {name: {} for name in "abc"})
    started: dict[str, bytes] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    has_ray_token: bool = True

    @property
    def data(self) -> Path:
        return self.root / "data"

    def hosts(self) -> tuple[Host, ...]:
        return tuple(
            Host(f"orch_host_{name}", f"10.0.0.{ord(name) - 96}", labels=tuple(labels.items()))
            for name, labels in self.labels.items()
        )

    def write(self, host: str, text: str) -> None:
        (self.root / host / "etc" / "host.hcl").write_text(text)

    def up(self, flags: dict[str, object] | None = None, **more: Any) -> cluster.Running:
        self.started.clear()
        self.warnings.clear()
        layer = {key: Setting(value=str(value), source=f"flag -{key}") for key, value in (flags or {}).items()}
        return cluster.up(changes=Changes(flags=layer, **more), warn=self.warnings.append, checks_ray=False)

    def found(self, flags: dict[str, object] | None = None, **more: Any) -> cluster.Running:
        return self.up({"data_dir": self.data, "http_port": free_port(), **(flags or {})}, **more)

    def node(self, host: str) -> NodeSettings:
        return unpack(self.started[f"node-{host}"], NodeSettings)

    def server(self, number: int = 1) -> ServerSettings:
        return unpack(self.started[f"server-{number}"], ServerSettings)

    def files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() if path.is_file() else b"" for path in self.root.rglob("*")}

    def rejects(self, message: str, flags: dict[str, object] | None = None, **more: Any) -> None:
        before = self.files()
        with pytest.raises(UserError, match=message):
            self.up(flags, **more)
        assert self.files() == before
        assert not self.started


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Site:
    site = Site(tmp_path)

    def run(host: Host, function: Any, arguments: tuple[Any, ...]) -> Any:
        monkeypatch.setenv("HOME", str(tmp_path / host.label))
        has_files = any((tmp_path / host.label / "etc").iterdir())
        monkeypatch.setenv("ORCH_CONFIG", str(tmp_path / host.label / "etc") if has_files else "")
        try:
            return function(*arguments)
        except OrchError as error:
            return error

    for name in "abc":
        (tmp_path / name / "etc").mkdir(parents=True)
    monkeypatch.setattr(host_calls, "try_on_hosts", lambda calls, **_: [run(*call) for call in calls])
    monkeypatch.setattr(supervisor, "hosts", site.hosts)
    monkeypatch.setattr(supervisor, "actor_names", lambda: ())
    monkeypatch.setattr("orch.cluster.startup.describe", lambda names: {})  # a call to an actor would start Ray
    monkeypatch.setattr(supervisor, "ensure_actor", lambda name, _, __, config: site.started.update({name: config}))
    monkeypatch.setattr(readiness, "call_actor", lambda *_: {"leader": 1, "trouble": "", "is_open": True})
    monkeypatch.setattr("orch.common.rpc.ray_internals.requires_token", lambda: site.has_ray_token)
    for module in ("orch.actors.hosts.survey", "orch.cluster.inventory"):  # never look at this machine's own data
        monkeypatch.setattr(f"{module}.DEFAULT_DATA_DIR", str(tmp_path / "default"))
    return site


def prepare_servers(data: Path, *servers: tuple[int, str]) -> None:
    for host, (server, name) in zip("abc", servers, strict=False):
        prepare(str(data / f"server-{host}"), Identity(server_id=server, cluster_id=name, voters=(1, 2, 3)))


SPOT, WORKER = {"ray.io/market-type": "spot"}, {"ray.io/node-group": "workers"}


@pytest.mark.parametrize(
    ("labels", "flags", "count"),
    [
        ({}, {}, 3),
        ({}, {"servers": 1}, 1),
        (SPOT, {}, 1),
        (WORKER, {}, 1),
        ({"orch/server": "false"}, {}, 1),
        ({"orch/server": "true"}, {}, 1),
    ],
)
def test_three_lasting_hosts_get_three_servers(
    site: Site, labels: dict[str, str], flags: dict[str, object], count: int
) -> None:
    site.labels["c"] = labels
    assert len(site.up({"data_dir": site.data, "http_port": free_port(), **flags}).servers) == count
    site.labels["c"] = {}
    assert len(site.up().servers) == count


def test_raylets_on_one_machine_count_as_one_host(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    addresses = {"a": "10.0.0.1", "b": "10.0.0.1", "c": "10.0.0.2"}
    monkeypatch.setattr(supervisor, "hosts", lambda: tuple(Host(f"orch_host_{n}", at) for n, at in addresses.items()))
    assert len(site.up({"data_dir": site.data, "http_port": free_port()}).servers) == 1
    (site.root / "d" / "etc").mkdir(parents=True)
    addresses["d"] = "10.0.0.3"
    running = site.up({"data_dir": site.root / "other", "http_port": free_port()}, is_new=True)
    assert running.servers == ("10.0.0.1", "10.0.0.2", "10.0.0.3")


def test_a_bare_up_restores_every_setting(site: Site) -> None:
    site.found({"servers": 3, ACL: 1, "datacenter": "east", "option.driver.raw_exec.enable": 1, "meta.a": 1})
    before = dict(site.started)
    assert site.up().has_acl
    assert site.started == before
    site.up({"meta.b": 2}, unset=("datacenter",))
    assert (site.node("c").meta, site.node("c").datacenter) == ({"a": "1", "b": "2"}, "dc1")
    assert site.server(3).options == {"acl_enabled": "1"}
    assert (site.data / "server-a" / "settings.json").stat().st_mode & 0o777 == 0o600


def test_python_settings_change_only_what_differs_from_the_defaults(site: Site) -> None:
    site.found({ACL: 1})
    assert cluster.up(ClusterSettings(node_class="big")).has_acl
    assert site.node("a").node_class == "big"


def test_only_an_explicit_flag_turns_security_off(site: Site) -> None:
    file = site.root / "cluster.hcl"
    paths = (str(file),)
    file.write_text('acl { enabled = true }  client { node_class = "x" }')
    site.found(config_paths=paths)
    for text in ("acl { enabled = false }", ""):
        file.write_text(text)
        site.rejects("would turn off acl.enabled.*add -acl=false", config_paths=paths)
    site.rejects("add -acl=false", unset=("server_option",))
    assert not site.up({ACL: 0}, config_paths=paths).has_acl
    assert site.node("a").node_class == "", "a key that was removed from the file is still set"
    assert not site.up().has_acl


def test_a_server_that_missed_a_change_cannot_drop_a_protection() -> None:
    on, other = {ACL: Setting(value="1", source="")}, {"meta.a": Setting(value="1", source="")}
    copies = [
        StoredSettings(revision=2, written_at=1, values=on),
        StoredSettings(revision=2, written_at=2, values=other),
    ]
    assert newest(copies).values == on | other


def test_corrupt_settings_are_not_replaced_by_defaults(site: Site) -> None:
    site.found({ACL: 1})
    (site.data / "server-a" / "settings.json").write_text("{")
    site.rejects("settings.json is damaged")


def test_data_of_the_first_release_keeps_its_acls(site: Site) -> None:
    archive = Path(__file__).parents[1] / "compat" / "v1" / "server.tar.zst"
    with zstandard.open(archive, "rb") as stream, tarfile.open(fileobj=stream, mode="r|") as tar:
        tar.extractall(site.root / "old")
    site.data.mkdir()
    next((site.root / "old").rglob("identity.json")).parent.rename(site.data / "server-a")
    assert site.up({"data_dir": site.data}).has_acl
    assert "no stored settings" in site.warnings[0]
    assert site.up().has_acl
    assert not site.warnings


def test_a_missing_data_directory_does_not_become_an_empty_cluster(site: Site) -> None:
    site.found({"servers": 1})
    site.data.rename(site.root / "unmounted")
    site.rejects("kept its data in .*data, which now holds none")
    (site.root / "unmounted").rename(site.data)
    (site.data / "server-a").rename(site.data / "server-10.0.0.9")
    site.rejects("If this host's address changed.*orch_host_10.0.0.9")


def test_another_data_directory_is_never_used_silently(site: Site) -> None:
    site.found()
    site.write("a", f'data_dir = "{site.root}/typo"')
    site.rejects("host a has its data in .*data, but its data directory is now .*typo")
    site.write("a", "# nothing")
    site.up({"data_dir": site.root / "second", "http_port": free_port()})
    assert "has other data in" in site.warnings[0]


def test_hosts_differ_by_files_and_labels(site: Site) -> None:
    site.labels["a"] = {"orch/enabled": "false"}
    site.labels["b"] = {"orch/pool": "gpu", "orch/server": "false", "rack": "r1"}
    site.write("b", f"""client {{ node_pool = "x"  node_class = "a100"
        host_volume "v" {{ path = "{site.root}" }}  host_volume "gone" {{ path = "/no/such" }} }}""")  # fmt: skip
    site.write("c", f'data_dir = "{site.root}/own"  acl {{ enabled = true }}  server {{ enabled = true }}')
    running = site.found({"datacenter": "east"})
    assert (running.servers, running.nodes, running.has_acl) == (("10.0.0.3",), ("10.0.0.2",), True)
    node = site.node("b")
    assert (node.datacenter, node.node_pool, node.node_class, node.meta) == ("east", "gpu", "a100", {"rack": "r1"})
    assert [volume.name for volume in node.host_volumes] == ["v"]
    assert site.warnings[0].startswith("-data_dir has no effect on host c: ")
    assert site.warnings[1:] == ['host b: host_volume "gone" is not offered: /no/such does not exist']
    assert site.server().data_dir == f"{site.root}/own/server-c"
    shown = effective("b", "", print)
    assert (shown["node_pool"].source, shown["datacenter"].source) == ("label orch/pool", "flag -datacenter")
    site.rejects("-acl=false contradicts host c", {ACL: 0})


def test_the_file_of_one_host_is_no_default_for_the_others(site: Site) -> None:
    site.write("a", 'server { enabled = true  bootstrap_expect = 3 }  client { node_pool = "own" }')
    running = site.found(config_paths=(str(site.root / "a" / "etc"),))
    assert (len(running.servers), site.node("a").node_pool, site.node("b").node_pool) == (3, "own", "default")


def test_invalid_input_gives_one_error_and_changes_nothing(site: Site) -> None:
    base = {"data_dir": site.data, "http_port": free_port()}
    (site.root / "file").touch()
    site.rejects("^hosts a, b, c: cannot write to the data directory.*-data-dir$", {"data_dir": "/proc/orch"})
    site.rejects("tls.cert_file is missing", {**base, TLS: 1})
    site.rejects("5 servers were requested, but Ray has 3", {**base, "servers": 5})
    site.rejects('network_interface "nope0" does not exist', {**base, "option.network_interface": "nope0"})
    site.labels["b"] = {"orch/server": "maybe"}
    site.rejects("^host b: the Ray label orch/server must be true or false", base)
    site.labels["b"] = {}
    site.write("c", "client { node_pol = 1 }")
    site.rejects('^host c: .*host.hcl:1: unknown key client.node_pol; did you mean "node_pool"', base)
    assert site.up(base, skips_invalid_hosts=True).nodes == ("10.0.0.1", "10.0.0.2")


def test_a_port_in_use_is_reported_before_a_cluster_is_created(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orch.actors.hosts.host_checks.RELEASE_SECONDS", 0)
    with socket.create_server(("127.0.0.1", 0)) as other:
        site.rejects("Choose another port", {"data_dir": site.data, "http_port": other.getsockname()[1]})


def test_changes_to_creation_only_settings_are_rejected_by_name(site: Site) -> None:
    site.found({"servers": 1})
    site.rejects("cannot change the number of servers to 3.*add-peer", {"servers": 3})
    site.rejects("cannot change the region", {"region": "eu"})


def test_a_new_cluster_needs_tokens_and_a_ray_with_a_token(site: Site) -> None:
    site.has_ray_token = False
    for more in ({}, {"skips_invalid_hosts": True}):
        site.rejects("Ray has no authentication.*ray get-auth-token", {"data_dir": site.data}, **more)
    site.has_ray_token = True
    assert site.found().has_acl
    assert site.up().has_acl


def test_an_open_cluster_is_a_choice_and_stays_on_loopback(site: Site) -> None:
    exposed = {"data_dir": site.data, "http_port": free_port(), "http_host": "0.0.0.0"}
    site.rejects("must listen on loopback.*0.0.0.0", {**exposed, ACL: 0})
    assert not site.found({ACL: 0}).has_acl
    assert not site.up().has_acl
    site.rejects("must listen on loopback", exposed)
    site.write("b", 'bind_addr = "0.0.0.0"')
    site.rejects("must listen on loopback, but host b")


def test_a_hosts_file_can_choose_an_open_cluster(site: Site) -> None:
    site.write("a", "acl { enabled = false }")
    assert not site.found().has_acl


@pytest.mark.parametrize("choice", [0, 1])
def test_an_earlier_open_cluster_comes_back_by_itself_but_its_operator_must_choose(
    site: Site, monkeypatch: pytest.MonkeyPatch, choice: int
) -> None:
    with monkeypatch.context() as earlier:
        earlier.setattr("orch.cluster.access.for_new_cluster", lambda layer, _: layer)
        earlier.setattr("orch.cluster.access.problem_of", lambda *_: "")
        site.found()
    assert not site.up(skips_invalid_hosts=True).has_acl  # as `orch agent` runs it
    assert "orch up -acl" in site.warnings[-1]
    with monkeypatch.context() as upgrading:
        upgrading.setattr("orch.cluster.planning.own_release", lambda: replace(own_release(), version="9.0.0"))
        assert not site.up().has_acl
    site.rejects("orch up -acl.*orch up -acl=false")
    assert site.up({ACL: choice}).has_acl == site.up().has_acl == bool(choice)


def test_each_ray_setting_has_its_fix() -> None:
    good = {"auth": "token", "gcs_rpc_server_reconnect_timeout_s": "3600", "memory_monitor_refresh_ms": "0",
            "worker_oom_score_adjustment": "0"}  # fmt: skip
    a, b = Host("orch_host_a", ""), Host("orch_host_b", "")
    assert not any(check.fix for check in check_ray({a: Report(ray=good)}))
    reports = {a: Report(ray=good), b: Report(ray={"auth": "off"})}
    auth, reconnect, memory = (*check_token(reports), *check_ray(reports))
    assert "RAY_AUTH_MODE=token" in auth.fix
    assert "on b if Ray's head is away for 60 s" in reconnect.text
    assert "RAY_memory_monitor_refresh_ms=0" in memory.fix


def test_another_release_of_ray_is_explained_with_the_images_that_fit(monkeypatch: pytest.MonkeyPatch) -> None:
    def init(**_: object) -> None:
        raise RuntimeError("Version mismatch: The cluster was started with:\n    Ray: 2.46.0")

    monkeypatch.setattr("ray.init", init)
    monkeypatch.setattr("orch.cluster.ray_tls.PROBE_SECONDS", 0.01)  # this head never responds
    monkeypatch.setenv("RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL", "minor")
    with (
        socket.create_server(("127.0.0.1", 0)) as head,
        pytest.raises(UserError, match=r"2\.46\.0.*Ray 2\.57 or newer, and Python 3\.14"),
    ):
        cluster.connect(f"127.0.0.1:{head.getsockname()[1]}")


def test_an_installed_ray_that_is_too_old_is_rejected_before_the_cluster_is_joined(monkeypatch) -> None:
    pretend_ray(monkeypatch, "2.56.1")
    monkeypatch.setattr("ray.init", lambda **_: pytest.fail("joined the cluster"))
    monkeypatch.setattr("orch.cluster.ray_tls.PROBE_SECONDS", 0.01)  # this head never responds
    monkeypatch.setenv("RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL", "minor")
    with (
        socket.create_server(("127.0.0.1", 0)) as head,
        pytest.raises(UserError, match=r"Ray 2\.56\.1 .* too old.*Ray 2\.57 or newer, and Python 3\.14"),
    ):
        cluster.connect(f"127.0.0.1:{head.getsockname()[1]}")


def test_a_missing_token_is_also_explained_for_a_cluster_without_authentication(monkeypatch) -> None:
    def init(**_: object) -> None:
        raise RuntimeError("Token authentication is enabled on this client, but it has no token")

    monkeypatch.setattr("ray.init", init)
    monkeypatch.setattr("orch.cluster.ray_tls.PROBE_SECONDS", 0.01)  # this head never responds
    monkeypatch.setenv("RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL", "minor")
    with socket.create_server(("127.0.0.1", 0)) as head, pytest.raises(UserError, match="RAY_AUTH_MODE=disabled"):
        cluster.connect(f"127.0.0.1:{head.getsockname()[1]}")


@pytest.mark.parametrize(
    ("labels", "is_warned"),
    [
        ({}, True),
        ({"orch/server": "true"}, True),
        ({"orch/server": "false"}, False),
        ({"orch/enabled": "false"}, False),
    ],
)
def test_a_pod_needs_a_name_only_if_it_may_run_a_server(labels: dict[str, str], is_warned: bool) -> None:
    report = Report(ray={"auth": "token", "kuberay": "1"}, layer=from_labels(labels))
    checks = check_ray({Host("node:10.0.0.1", "10.0.0.1"): report})
    assert any("named by their address" in check.text for check in checks) == is_warned


def test_a_ray_client_address_is_explained() -> None:
    with pytest.raises(UserError, match="Ray Client address"):
        cluster.connect("ray://127.0.0.1:10001")


def test_recovery_with_unknown_servers_changes_nothing(site: Site) -> None:
    prepare_servers(site.data, (1, "x"), (2, "x"), (3, "x"))
    before = site.files()
    with pytest.raises(UserError, match="no disk here holds server 8, 9; there are: 1 on a, 2 on b, 3 on c"):
        cluster.recover(str(site.data), (2, 9), (8,), is_sure=True)
    assert site.files() == before


@pytest.mark.parametrize(
    ("servers", "message"),
    [
        (((1, "x"), (2, "y")), r"10\.0\.0\.1 and 10\.0\.0\.2 hold servers of two clusters \(x and y\)"),
        (((1, "x"), (1, "x")), r"10\.0\.0\.1 and 10\.0\.0\.2 both hold server 1: one is a copy"),
    ],
    ids=["of another cluster", "a copy"],
)
def test_a_foreign_data_directory_is_rejected(site: Site, servers: tuple[tuple[int, str], ...], message: str) -> None:
    prepare_servers(site.data, *servers)
    site.rejects(message, {"servers": 3, "data_dir": site.data})


def test_a_ray_start_failure_is_reported_in_one_sentence(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def fail(**options: Any) -> None:
        raise Exception("The current node timed out during startup.\n This could happen")

    monkeypatch.setattr("ray.init", fail)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(SystemFailure, match=r"did not start: The current node timed out during startup\. This"):
        cluster.dev(ClusterSettings(http_port=0)).__enter__()
    assert not list(tmp_path.iterdir()), "directories are left"


def test_up_waits_for_a_server_that_reads_a_large_state(monkeypatch: pytest.MonkeyPatch) -> None:
    """Loading a million allocations takes longer than the timeout for a server that does not start at all."""
    ready = {"leader": 1, "trouble": "", "is_open": True}
    responses = [*[GetTimeoutError("busy")] * 10, ready | {"leader": 0}, ready]
    now = 0.0

    def ask(*_: object) -> object:
        nonlocal now
        now += 10.0
        response = responses.pop(0)
        if isinstance(response, Exception):
            raise response
        return response

    monkeypatch.setattr(readiness, "call_actor", ask)
    monkeypatch.setattr(readiness, "time", SimpleNamespace(monotonic=lambda: now, sleep=lambda _: None))
    readiness.wait_for_servers(("server-1",), lambda _: None)
    assert not responses


def test_a_bad_server_host_does_not_keep_the_others_down(site: Site) -> None:
    site.found({"servers": 3})
    site.write("b", 'client { network_interface = "nope0" }')
    site.write("c", 'server { keyring_file = "/no/such" }')
    for name in "ab":
        (site.root / name / "key").write_text("00" * 32)
        (site.root / name / "etc" / "key.hcl").write_text(f'server {{ keyring_file = "{site.root / name}/key" }}')
    assert site.up(skips_invalid_hosts=True).nodes == ("10.0.0.1",)
    assert {"server-1", "server-2"} <= site.started.keys()
    assert "Its server runs" in site.warnings[0] and "/no/such cannot be read" in site.warnings[1]
    site.rejects("/no/such cannot be read", {"meta.a": 1}, skips_invalid_hosts=True)


def test_a_new_host_with_bootstrap_expect_is_told_to_add_its_server(site: Site) -> None:
    site.found({"servers": 1})
    site.write("b", "server { enabled = true  bootstrap_expect = 3 }")
    site.up()
    assert any("add-peer -host=b" in warning for warning in site.warnings)


def test_recovery_takes_silent_hosts_for_lost(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    prepare_servers(site.data, (1, "x"), (2, "x"), (3, "x"))
    run = host_calls.try_on_hosts

    def only_a(calls, **_):
        return [run([call])[0] if call[0].label == "a" else Timeout(f"{call[0].label} is silent") for call in calls]

    monkeypatch.setattr(host_calls, "try_on_hosts", only_a)
    (kept,) = cluster.recover(str(site.data), (1,), (), is_sure=True, warn=site.warnings.append)
    assert kept.is_kept and len(site.warnings) == 2
    assert (site.data / "server-a" / "log.before-recovery-1").exists()


@pytest.mark.parametrize("error", [Timeout("host a is silent"), UserError("host a: a wrong file")])
def test_config_show_names_the_hosts_that_it_could_not_read(site: Site, monkeypatch: pytest.MonkeyPatch, error) -> None:
    site.found({"servers": 1, ACL: 1})
    run = host_calls.try_on_hosts

    def without_a(calls, **_):
        return [error if call[0].label == "a" else run([call])[0] for call in calls]

    monkeypatch.setattr(host_calls, "try_on_hosts", without_a)
    for label in ("", "b"):
        warnings = []
        effective(label, str(site.data), warnings.append)
        assert warnings == [
            str(error),
            "the cluster's settings are unknown, so the defaults are shown: no host that was read has them",
        ]
    warnings = []
    with pytest.raises(UserError, match=str(error)):
        effective("a", str(site.data), warnings.append)
    assert not warnings


def test_up_rejects_a_master_key_that_cannot_unwrap_the_root_keys(site: Site) -> None:
    for name, text in {"old": "11" * 32, "new": "22" * 32, "both": "22" * 32 + "\n" + "11" * 32}.items():
        (site.root / name).write_text(text)
    site.found({KEYRING: site.root / "old"})
    command = RootKeyUpsert(root_key=Keyring(b"\x11" * 32).make("k", now=1))
    with WriteAheadLog(site.data / "server-a" / "log") as log:
        log.append(None, (Entry(1, 2, EntryKind.NORMAL, encode_command(command)),))
        log.sync()
        for wrong in (site.root / "new", ""):
            with pytest.raises(UserError, match="cannot unwrap the stored root keys"):
                site.up({KEYRING: wrong})
        site.up({KEYRING: site.root / "both"})
    assert site.server().options["keyring_file"] == str(site.root / "both")


def test_a_host_whose_data_directory_changed_stays_out(site: Site) -> None:
    site.found({"servers": 3})
    site.write("b", f'data_dir = "{site.root}/typo"')
    site.rejects("host b has its data in")
    site.rejects("host b has its data in", {"meta.a": 1}, skips_invalid_hosts=True)
    running = site.up(skips_invalid_hosts=True)
    assert running.servers == running.nodes == ("10.0.0.1", "10.0.0.3")
    assert "host b has its data in" in site.warnings[0] and not (site.root / "typo").exists()
    for host in "ac":
        site.write(host, f'data_dir = "{site.root}/typo"')
    site.rejects("host a has its data in", skips_invalid_hosts=True)


def test_a_keyring_flag_that_a_host_overrides_is_named(site: Site) -> None:
    for name in ("old", "new"):
        (site.root / name).write_text("11" * 32)
    site.write("a", f'server {{ keyring_file = "{site.root}/old" }}')
    site.found()
    site.up({KEYRING: site.root / "new"})
    assert f"keeps the keyring file {site.root}/old despite -keyring-file" in site.warnings[0]


def test_a_host_with_another_clusters_server_stays_out(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.found({"servers": 3, ACL: 1})
    (site.data / "server-a").rename(site.root / "own")
    prepare_servers(site.data, (1, "foreign"))
    write_settings(str(site.data / "server-a"), StoredSettings(revision=99))
    site.rejects("^host a: .*hold servers of two clusters")
    running = site.up(skips_invalid_hosts=True)
    assert running.servers == ("10.0.0.2", "10.0.0.3") and running.has_acl
    assert site.warnings[0].startswith("host a: ") and "foreign" in site.warnings[0]

    foreign = replace(site.server(2), cluster_id="foreign")
    monkeypatch.setattr("orch.actors.hosts.running.describe", lambda _: {"server-1": Description(config=pack(foreign))})
    site.rejects("^the disks of .* two clusters", skips_invalid_hosts=True)


def test_no_host_stays_out_while_it_is_unclear_which_cluster_is_meant(site: Site) -> None:
    prepare_servers(site.data, (1, "x"), (2, "y"))
    site.rejects("two clusters", {"data_dir": site.data}, skips_invalid_hosts=True)


def test_neither_copy_of_a_server_starts(site: Site) -> None:
    prepare_servers(site.data, (1, "x"), (2, "x"), (2, "x"))
    assert site.up({"data_dir": site.data, ACL: 1}, skips_invalid_hosts=True).servers == ("10.0.0.1",)
    assert sum("both hold server 2" in warning for warning in site.warnings) == 2


async def test_a_former_leaders_late_addition_does_not_displace_the_repeated_addition(site: Site) -> None:
    site.found()
    server = site.server()
    launcher = RayLauncher(unpack(server.fleet, ClusterSettings), server.cluster_id, server.data_dir)
    await launcher.start(12, "b", (1, 12), is_reader=False)
    with pytest.raises(Conflict, match="has got server 12 meanwhile"):
        await launcher.start(9, "b", (1, 9), is_reader=False)
    assert read_identity(site.data / "server-b").server_id == 12 and "server-9" not in site.started
