"""One namespace can neither replace nor run another's image, with real docker and podman."""

from __future__ import annotations

import gzip
import io
import json
import shutil
import tarfile
import threading
import uuid
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import zstandard
from hypothesis import given
from hypothesis import strategies as st

from orch.drivers.containers.image_access import ImageAccess, Requester
from orch.drivers.containers.image_archive import BadArchive, retagged
from orch.drivers.containers.images import Images
from orch.model.errors import DriverError
from tests.drivers.containers.engines import Containers, engine, images, run  # noqa: F401
from tests.drivers.image_files import image_archive, tar
from tests.support.docker import IMAGE
from tests.support.registry import Registry

MANIFEST = json.dumps([{"Config": "c", "Layers": ["l"], "RepoTags": ["victim:1"], "repotags": ["victim:2"]}]).encode()
INDEX = json.dumps({"manifests": [{"digest": "d", "annotations": {"io.containerd.image.name": "victim:3"}}]}).encode()
ARCHIVE = tar({"./manifest.json": MANIFEST, "index.json": INDEX, "repositories": b"victim", "up/index.json": INDEX})


class Node:
    """Each request goes to a new `Images`, as after a restart of the agent."""

    def __init__(self, containers: Containers, directory: Path) -> None:
        self.api = containers.api
        self.directory = directory
        self._address = containers.driver._address

    def resolve(self, namespace: str, image: str, archive: bytes = b"", **config: Any) -> str:
        """The ID of the image that a task of the namespace would run."""
        task_dir = self.directory / namespace / "task"
        task_dir.mkdir(parents=True, exist_ok=True)
        if archive:
            (task_dir / "image.tar").write_bytes(archive)
            config["load"] = "image.tar"
        store = Images(self.api, self._address, remove_delay=None, ledger=self.directory / "images.json")
        name = store.provide({"image": image, **config}, str(task_dir), print, threading.Event(), namespace=namespace)
        return str(self.api.inspect_image(name)["Id"])

    def may_name(self, namespace: str, image: str) -> bool:
        """Without a pull, which for an ID would go to a public registry."""
        store = Images(self.api, self._address, remove_delay=None, ledger=self.directory / "images.json")
        return bool(store._permitted(image, Requester(namespace, "")))


@pytest.fixture
def node(run: Containers, tmp_path: Path) -> Iterator[Node]:  # noqa: F811
    yield Node(run, tmp_path)
    for image_id in ImageAccess(tmp_path / "images.access").private_ids():
        run.api.remove_image(image_id, force=True)


@pytest.mark.slow
def test_an_image_belongs_to_the_namespace_that_brought_it(node: Node, images: Registry) -> None:  # noqa: F811
    images.login = "user:word"
    name = images.image.removesuffix(":1")  # `latest` is pulled at every start
    login = [{"username": "user", "password": "word", "server_address": name.partition("/")[0]}]
    private = node.resolve("b", name, auth=login)
    for image, auth in ((name, []), (f"{name}@{images.digest}", []), (name, [{**login[0], "password": "guess"}])):
        with pytest.raises(DriverError, match="cannot pull"):
            node.resolve("a", image, auth=auth)
    assert not node.may_name("a", private)
    assert node.resolve("d", f"{name}@{images.digest}", auth=[{**login[0], "email": "other"}]) == private

    loaded = node.resolve("a", name, gzip.compress(image_archive("docker-archive", f"{name}:latest", uuid.uuid4().hex)))
    assert node.resolve("a", name) == loaded != private
    assert node.may_name("b", name) and node.api.inspect_image(name)["Id"] == private
    assert not any(node.may_name("b", known) for known in (loaded, *node.api.inspect_image(loaded)["RepoTags"]))

    for namespace in "ab":  # a deleted namespace's allocations leave the node
        shutil.rmtree(node.directory / namespace)
    assert not node.may_name("a", loaded) and not node.may_name("b", name)
    images.login = "the registry:is down"
    assert node.resolve("c", f"{name}@{images.digest}", auth=login) == private
    with pytest.raises(DriverError, match="cannot pull"):  # the node's copy of `latest` may be outdated
        node.resolve("c", name, auth=login)


@pytest.mark.slow
def test_a_load_neither_replaces_nor_takes_the_operators_image(node: Node) -> None:
    shared = node.resolve("b", IMAGE)
    assert node.resolve("a", IMAGE, b"".join(node.api.get_image(IMAGE))) == shared
    assert node.resolve("a", IMAGE, image_archive("docker-archive", IMAGE, uuid.uuid4().hex)) != shared
    assert node.resolve("b", IMAGE) == shared
    with pytest.raises(DriverError, match="not a complete tar file"):
        node.resolve("a", IMAGE, b"text")


def test_an_image_is_closed_while_its_pull_is_unfinished(tmp_path: Path) -> None:
    ImageAccess(tmp_path / "access").begin_pull("private:1", {"old"})
    restarted = ImageAccess(tmp_path / "access")
    other = Requester("a", str(tmp_path))
    assert restarted.allows("old", other) and not restarted.allows("new", other)
    restarted.end_pull("private:1", "new", None)
    assert restarted.allows("later", other) and not restarted.allows("new", other)


def rewritten(data: bytes) -> bytes:
    return b"".join(retagged(io.BytesIO(data), lambda name: "own:" + name[-1:]))


@pytest.mark.parametrize("compress", [bytes, gzip.compress, zstandard.compress])
def test_no_name_of_the_author_reaches_the_daemon(compress: Any) -> None:
    result = rewritten(compress(ARCHIVE))
    assert b"victim" not in result and b"own:1" in result and b"own:3" in result


@given(st.integers(0, 4096), st.binary(max_size=8), st.integers(0, len(ARCHIVE)))
def test_a_damaged_archive_is_rejected_or_rewritten(at: int, noise: bytes, length: int) -> None:
    damaged = (ARCHIVE[:at] + noise + ARCHIVE[at + len(noise) :])[: len(ARCHIVE) - length]
    with suppress(BadArchive), tarfile.open(fileobj=io.BytesIO(rewritten(damaged))) as archive:
        assert set(archive.getnames()) <= {"manifest.json", "index.json"}
