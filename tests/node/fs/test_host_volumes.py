"""Dynamic host volumes."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from orch.common.limits.deadlines import PathHangs
from orch.common.storage.node_db import NodeDatabase
from orch.model.errors import Conflict, OrchError, UserError
from orch.node.fs import host_volumes, volume_plugins
from orch.node.fs.host_volumes import HostVolumes, parameter_problem
from orch.node.fs.volume_plugins import HostVolumeRequest
from tests.support.cases import cases
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


def opened(directory: Path) -> tuple[HostVolumes, NodeDatabase]:
    store = NodeDatabase(directory / "node.db")
    return HostVolumes(directory / "volumes", store, str(directory / "plugins")), store


def test_a_volume_is_a_directory_with_the_requested_mode_and_survives_a_restart(tmp_path: Path) -> None:
    volumes, store = opened(tmp_path)
    path = Path(volumes.create(HostVolumeRequest(id="v1", name="data", plugin="mkdir", parameters={"mode": "0750"})))
    assert path.is_dir()
    assert path.stat().st_mode & 0o777 == 0o750
    store.close()
    again, store = opened(tmp_path)
    assert again.by_name()["data"].path == str(path)
    again.delete("v1")
    assert not path.exists()
    assert again.by_name() == {}
    store.close()


def test_deleting_a_registered_volume_keeps_its_directory(tmp_path: Path) -> None:
    volumes, store = opened(tmp_path)
    own = tmp_path / "own"
    own.mkdir()
    volumes.register("v1", "data", str(own))
    volumes.delete("v1")
    assert own.is_dir()
    store.close()


def test_names_are_unique_and_invalid_requests_are_explained(tmp_path: Path) -> None:
    volumes, store = opened(tmp_path)
    volumes.create(HostVolumeRequest(id="v1", name="data", plugin="mkdir", parameters={}))
    with pytest.raises(Conflict, match="this node already has a volume of that name: choose another name"):
        volumes.create(HostVolumeRequest(id="v2", name="data", plugin="mkdir", parameters={}))
    with pytest.raises(UserError, match='no volume plugin "nfs"'):
        volumes.create(HostVolumeRequest(id="v3", name="other", plugin="nfs", parameters={}))
    with pytest.raises(UserError, match="mode must be octal"):
        volumes.create(HostVolumeRequest(id="v3", name="other", plugin="mkdir", parameters={"mode": "rwx"}))
    for parameters in ({"mode": "-1"}, {"mode": "7" * 12}, {"uid": "9" * 12}):
        with pytest.raises(UserError, match=next(iter(parameters))):
            volumes.create(HostVolumeRequest(id="v3", name="other", plugin="mkdir", parameters=parameters))
    with pytest.raises(UserError, match="it is not a directory"):
        volumes.register("v3", "other", str(tmp_path / "nothing"))
    assert list(volumes.by_name()) == ["data"]
    store.close()


PLUGIN = """#!/bin/sh
set -eu
case $1 in
fingerprint) echo '{"version": "0.3.1"}' ;;
create)
    [ $DHV_CAPACITY_MIN_BYTES -le 1000 ] || { echo "only 1000 bytes are left" >&2; exit 1; }
    mkdir -p $DHV_VOLUMES_DIR/x-$DHV_VOLUME_ID
    echo $DHV_PARAMETERS > $DHV_VOLUMES_DIR/x-$DHV_VOLUME_ID/parameters
    echo "{\\"path\\": \\"$DHV_VOLUMES_DIR/x-$DHV_VOLUME_ID\\", \\"bytes\\": 1000}" ;;
delete) rm -r $DHV_CREATED_PATH ;;
esac
"""


def test_an_external_plugin_can_create_volumes(tmp_path: Path) -> None:
    (tmp_path / "plugins").mkdir()
    for name, text in {"small": PLUGIN, "broken": "#!/bin/sh\nexit 1\n"}.items():
        (tmp_path / "plugins" / name).write_text(text)
        (tmp_path / "plugins" / name).chmod(0o755)
    volumes, store = opened(tmp_path)
    versions = {"plugins.host_volume.mkdir.version": "1.0.0", "plugins.host_volume.small.version": "0.3.1"}
    assert volumes.attributes() == versions
    request = HostVolumeRequest(id="v1", name="data", plugin="small", capacity_min=10, parameters={"fs": "xfs"})
    path = Path(volumes.create(request))
    assert path.joinpath("parameters").read_text() == '{"fs": "xfs"}\n'
    with pytest.raises(OrchError, match='plugin "small" failed to create: only 1000 bytes are left'):
        volumes.create(HostVolumeRequest(id="v2", name="more", plugin="small", capacity_min=2000))
    store.close()
    again, store = opened(tmp_path)
    assert again.by_name()["data"].path == str(path)
    again.delete("v1")
    assert not path.exists()
    store.close()


SUICIDAL = """#!/bin/sh
made=$DHV_VOLUMES_DIR/x-$DHV_VOLUME_ID
case $1 in
fingerprint) echo '{"version": "1"}' ;;
create) mkdir -p $made; [ -e $DHV_PLUGIN_DIR/calm ] || kill -9 $$; echo "{\\"path\\": \\"$made\\"}" ;;
delete) [ -e $DHV_PLUGIN_DIR/calm ] || kill -9 $$; rm -r $made ;;
esac
"""


def test_a_volume_left_by_a_killed_plugin_can_still_be_deleted(tmp_path: Path) -> None:
    plugins = tmp_path / "plugins"
    plugins.mkdir()
    (plugins / "frail").write_text(SUICIDAL)
    (plugins / "frail").chmod(0o755)
    half_made, calm = tmp_path / "volumes" / "x-v1", plugins / "calm"
    request = HostVolumeRequest(id="v1", name="data", plugin="frail")
    volumes, store = opened(tmp_path)
    with pytest.raises(OrchError, match='plugin "frail" failed to create: exit code -9'):
        volumes.create(request)
    assert volumes.by_name() == {}
    store.close()

    volumes, store = opened(tmp_path)  # the next agent still knows what to remove
    assert half_made.exists()
    calm.touch()
    volumes.delete("v1")
    assert not half_made.exists()

    volumes.create(request)
    calm.unlink()
    with pytest.raises(OrchError, match='plugin "frail" failed to delete: exit code -9'):
        volumes.delete("v1")
    assert "data" in volumes.by_name(), "a volume that is still there was forgotten"
    calm.touch()
    volumes.delete("v1")
    assert volumes.by_name() == {} and not half_made.exists()
    store.close()


@cases(
    "plugin, parameters, problem",
    known=("mkdir", ["mode", "uid", "gid"], ""),
    unknown=("mkdir", ["mode", "size"], 'The plugin mkdir does not know "size"'),
    external_plugin=("lvm", ["size"], ""),
)
def test_the_problem_with_parameters(plugin, parameters, problem):
    assert parameter_problem(plugin, parameters).partition(":")[0] == problem


def hang(path, *_):
    raise PathHangs(str(path))


@pytest.fixture
def volumes(tmp_path):
    made, store = opened(tmp_path)
    yield made
    store.close()


def add_plugin(directory, name, fingerprint='{"version": "1"}', path=""):
    """A plugin that creates nothing, and answers with this path."""
    (plugin := directory / "plugins" / name).parent.mkdir(exist_ok=True)
    plugin.write_text(
        f"#!/bin/sh\n[ $1 = fingerprint ] && echo '{fingerprint}' || echo '{json.dumps({'path': path})}'\n"
    )
    plugin.chmod(0o755)


@cases("path", relative=".", missing="/orch-no-such-directory")
def test_a_plugin_must_return_an_existing_absolute_path(tmp_path, volumes, path):
    add_plugin(tmp_path, "odd", path=path)
    with pytest.raises(OrchError, match="which does not exist"):
        volumes.create(HostVolumeRequest(id="v1", name="data", plugin="odd"))
    assert volumes.by_name() == {}


def test_a_plugin_needs_a_version_and_stays_known_while_its_directory_hangs(tmp_path, volumes, monkeypatch, caplog):
    add_plugin(tmp_path, "nameless", fingerprint="{}")
    add_plugin(tmp_path, "nfs")
    expected = {"plugins.host_volume.mkdir.version": "1.0.0", "plugins.host_volume.nfs.version": "1"}
    assert (volumes.attributes(), '"nameless" has no "version"' in caplog.text) == (expected, True)
    monkeypatch.setattr(volume_plugins, "programs_in", hang)
    assert (volumes.attributes(), "cannot list the volume plugins" in caplog.text) == (expected, True)


@cases(
    "hung, message",
    returned_path=("mount", "returned a path, but"),
    volumes_directory=("volumes", "has no volume plugin"),
)
def test_a_plugins_volume_is_not_created_on_a_hung(tmp_path, volumes, monkeypatch, hung, message):
    def within_deadline(path, work):
        return hang(path) if Path(path) == tmp_path / hung else work()

    add_plugin(tmp_path, "nfs", path=str(tmp_path / "mount"))
    monkeypatch.setattr(volume_plugins, "within_deadline", within_deadline)
    with pytest.raises(OrchError, match=message):
        volumes.create(HostVolumeRequest(id="v1", name="data", plugin="nfs"))


def test_no_volume_is_changed_on_a_hung_mount(tmp_path, volumes, monkeypatch):
    volumes.create(HostVolumeRequest(id="v1", name="data", plugin="mkdir"))
    with monkeypatch.context() as patch:
        for name in ("probe", "within_deadline"):
            patch.setattr(host_volumes, name, hang)
        for change in (
            lambda: volumes.create(HostVolumeRequest(id="v2", name="new", plugin="mkdir")),
            lambda: volumes.register("v2", "new", str(tmp_path)),
            lambda: volumes.delete("v1"),
        ):
            with pytest.raises(OrchError, match="does not respond"):
                change()
    assert (list(volumes.by_name()), [path.name for path in (tmp_path / "volumes").iterdir()]) == (["data"], ["v1"])


@cases("volume_id, name, expected", same_name=("v2", "data", ["other", "data"]), same_id=("v1", "", ["other"]))
def test_a_slow_creation_delays_only_a_change_of_the(tmp_path, volumes, monkeypatch, volume_id, name, expected):
    def probe(_):
        if not changes:
            volumes.register("v3", "other", str(tmp_path))
            change = (
                partial(volumes.register, volume_id, name, str(tmp_path)) if name else partial(volumes.delete, "v1")
            )
            changes.append(pool.submit(change))
            wait_until(lambda: waits or changes[0].done())

    changes, waits = [], calls_of(monkeypatch, volumes._changed, "wait")
    monkeypatch.setattr(host_volumes, "probe", probe)
    with ThreadPoolExecutor(1) as pool:
        volumes.create(HostVolumeRequest(id="v1", name="data", plugin="mkdir"))
    assert (list(volumes.by_name()), isinstance(changes[0].exception(), Conflict)) == (expected, bool(name))
