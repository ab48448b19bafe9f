"""All replicas of a release get the resolution of the first replica."""

import json
import os

import pytest

from orch.model.run_data.names import PACKAGES_PREFIX
from orch.task.environment import RELEASE_VARIABLE
from orch.task.node_api import Rejected
from orch.task.packages.installer import InstallFailed
from orch.task.packages.layers import Base
from orch.task.packages.release_packages import agreed_environment, constraint_arguments, constraints_of, release
from tests.support.cases import cases
from tests.support.projects import write
from tests.task.this_process import response

RELEASE = "0123456789abcdef"
BLOB = PACKAGES_PREFIX + RELEASE


@pytest.mark.parametrize(("value", "is_release"), [(RELEASE, True), ("", False)])
def test_only_a_replica_has_a_release(local, value, is_release):
    os.environ[RELEASE_VARIABLE] = value
    assert release() == value * is_release


class Node:
    """Resolves to the `newest` version, unless a build gets a resolution."""

    def __init__(self, root, newest):
        self.root = root
        self.newest = newest
        self.built = []

    def build(self, target, resolution):
        self.built.append(resolution or self.newest)
        write(target, {"resolution": self.built[-1]})

    def start(self, replica="first", release=RELEASE):
        """The resolution that the replica runs with."""
        os.environ[RELEASE_VARIABLE] = release
        local = self.root / replica
        local.mkdir(parents=True, exist_ok=True)

        def read(path):
            return (path / "resolution").read_text()

        return read(agreed_environment(Base("python", "3", [], ""), [], self.root / "cache", self.build, read, local))


def test_each_node_builds_the_first_resolution_once(api, local):
    first, later = Node(local / "a", "1.0"), Node(local / "b", "2.0")
    assert [node.start(replica) for node in (first, later) for replica in "xy"] == ["1.0"] * 4
    assert (first.built, later.built, api.blobs) == (["1.0"], ["1.0"], {BLOB: b"1.0"})
    assert [request.method for request in api.requests].count("PUT") == 1


def test_releases_with_the_same_requirements_keep_their_own_resolutions(api, local):
    node = Node(local, "3.0")
    releases = [digit * 16 for digit in "012"]
    api.blobs = {PACKAGES_PREFIX + releases[1]: b"1.0", PACKAGES_PREFIX + releases[2]: b"2.0"}
    assert [node.start(name, name) for name in releases] == ["3.0", "1.0", "2.0"]


def test_a_replica_whose_offer_comes_second_takes_the_first_offer(api, local):
    api.scripted = [response(404)]
    api.blobs[BLOB] = b"1.0"
    node = Node(local, "2.0")
    assert (node.start(), node.built) == ("1.0", ["2.0", "1.0"])


def test_an_offer_that_cannot_be_stored_fails_the_replica(api, local):
    api.scripted = [response(404), response(400, b"over the quota")]
    with pytest.raises(Rejected, match="over the quota"):
        Node(local, "1.0").start()


def test_a_restart_needs_no_server_even_after_a_power_loss(api, local, monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append(os.fstat(descriptor).st_size))
    node = Node(local, "1.0")
    node.start()
    assert synced == [len("1.0")]
    api.requests.clear()
    assert (node.start(), api.requests) == ("1.0", [])


def test_a_resolution_that_cannot_be_installed_is_not_replaced(api, local):
    def fail(target, resolution):
        raise InstallFailed(f"could not install {resolution}")

    api.blobs[BLOB] = b"withdrawn"
    node = Node(local, "2.0")
    node.build = fail
    with pytest.raises(InstallFailed, match=r"could not install withdrawn\. .*`orch serve` makes a new release"):
        node.start()


def checkout(revision):
    return {"vcs_info": {"commit_id": "abc", "requested_revision": revision}}


@cases(
    "origin, is_pinned",
    index=(None, True),
    archive=({"archive_info": {}}, False),
    commit=(checkout("abc"), False),
)
def test_resolution_of_a_package_from(tmp_path, origin, is_pinned):
    info = "own/lib/python3/site-packages/My_Kit-2.0.dist-info"
    write(tmp_path, {f"{info}/METADATA": "", **({f"{info}/direct_url.json": json.dumps(origin)} if origin else {})})
    write(tmp_path / "node", {"my_kit-1.0.dist-info/METADATA": "", "torch-2.6+cu.dist-info/direct_url.json": "{}"})
    _, *lines = constraints_of(tmp_path / "own", [str(tmp_path / "node")]).splitlines()
    assert lines == ["my-kit==2.0"] * is_pinned + ["torch==2.6+cu"]


def test_a_release_cannot_follow_a_branch(tmp_path, monkeypatch):
    monkeypatch.setenv("ORCH_RELEASE_ID", "0123456789abcdef")
    write(tmp_path, {"lib/python3/site-packages/kit-2.0.dist-info/direct_url.json": json.dumps(checkout("main"))})
    with pytest.raises(InstallFailed, match="different commits of kit: end its URL with @abc"):
        constraints_of(tmp_path)


def test_the_path_of_the_constraints_has_no_space(tmp_path):
    target = tmp_path / "a b"
    target.mkdir()
    option, address = constraint_arguments("kit==1.0", target)
    assert (option, address.rpartition("/")[0]) == ("-c", target.as_uri())
