"""The checks of a host before its actors start, while some of its paths do not respond."""

import threading

import pytest

from orch.actors.hosts.host_checks import check_host
from orch.config.settings.records import ClusterSettings
from orch.model.errors import UserError
from orch.model.volumes.volume import ClientHostVolume
from tests.support.cases import cases
from tests.support.hung_path import hung_path


def check(directory, *, is_server=False, **settings):
    return check_host(ClusterSettings(data_dir=str(directory), **settings), is_server, not is_server, False)


def test_a_hung_volume_is_offered_and_a_missing_volume_is_not(tmp_path):
    (tmp_path / "good").mkdir()
    good, hung, missing = (ClientHostVolume(name=name, path=str(tmp_path / name)) for name in ("good", "hung", "gone"))
    with hung_path(hung.path):
        checked, warnings = check(tmp_path, host_volumes=(good, hung, missing))
    assert checked.host_volumes == (good, hung)
    assert [text.partition(":")[0] for text in warnings] == [
        'host_volume "gone" is not offered',
        'tasks that mount host_volume "hung" will wait',
    ]


@cases(
    "is_server, name",
    a_nodes_file=(False, "vault.ca_file"),
    a_nodes_directory_of_certificates=(False, "vault.ca_path"),
    a_servers_file=(True, "keyring_file"),
)
def test_a_hung_secret_is_an_error(tmp_path, is_server, name):
    options = {"server_options" if is_server else "node_options": {name: str(tmp_path / "key")}}
    with (
        hung_path(tmp_path / "key"),
        pytest.raises(UserError, match=f"^{name}: the file system of .* repair the mount"),
    ):
        check(tmp_path, is_server=is_server, **options)


def test_a_hung_directory_of_plugins_is_no_error(tmp_path):
    with hung_path(tmp_path / "plugins") as plugins:
        assert check(tmp_path, node_options={"plugin_dir": str(plugins)})[1] == []


def test_a_hung_data_directory_is_an_error(tmp_path):
    with hung_path(tmp_path), pytest.raises(UserError, match=r"data directory: .* repair the disk or the mount"):
        check(tmp_path)


@pytest.mark.parametrize(("block", "more"), [("tls", {"tls.http": "1"}), ("ingress", {})])
def test_a_server_needs_valid_certificates(tmp_path, block, more):
    (tmp_path / "empty").touch()
    files = {f"{block}.{name}_file": str(tmp_path / "empty") for name in ("cert", "key")}
    with pytest.raises(UserError, match="empty"):
        check(tmp_path, is_server=True, server_options=files | more)


def test_all_volumes_are_checked_at_once(tmp_path, monkeypatch):
    together = threading.Barrier(2, timeout=20)
    monkeypatch.setattr("orch.actors.hosts.host_checks._exists", lambda _: together.wait() >= 0)
    volumes = tuple(ClientHostVolume(name=name, path=f"/{name}") for name in "ab")
    assert check(tmp_path, host_volumes=volumes)[1] == []
