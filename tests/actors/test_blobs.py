"""The quorum rules of blobs, their owners and their limits, on three stores whose servers can be cut off."""

import hashlib
import json
import time
from types import SimpleNamespace

import pytest

from orch.actors.blobs import Blobs, identity_of
from orch.model.errors import BadRequest, Conflict, SystemFailure, Timeout
from orch.model.security import Namespace, NamespacePolicy
from orch.storage.blob_rules import ABSENT, content_of, digest_of

JOB = ("team", "run")


class World:
    """The state that blobs read, and the network between three servers."""

    def __init__(self, directory):
        self.index, self.down, self.jobs = 10, set(), {JOB: SimpleNamespace(create_index=5)}
        self.spaces = {"team": Namespace(name="team", create_index=2)}
        self.directory = directory
        self.servers = {number: self.start(number) for number in (1, 2, 3)}

    def start(self, number):
        async def read_barrier():
            return None

        async def cached_bytes(which):
            return {}

        status = SimpleNamespace(term=1, conf=SimpleNamespace(voters=(1, 2, 3)))
        replica = SimpleNamespace(read_barrier=read_barrier, core=SimpleNamespace(status=lambda: status))
        server = SimpleNamespace(id=number, replica=replica, state=lambda: self, ask_server=self.ask_server)
        server.cached_bytes = cached_bytes
        return Blobs(server, str(self.directory / str(number)))

    async def ask_server(self, number, method, payload, timeout):
        if number in self.down:
            raise Timeout(f"server-{number} did not respond")
        return await self.servers[number].handle(method, payload)

    def job(self, *key):
        return self.jobs.get(key)

    def namespace(self, name):
        return self.spaces.get(name)

    def namespaces(self):
        return self.spaces.values()

    def rows(self, table):
        return {}

    def seed(self, name, **copies):
        for server, data in copies.items():
            self.servers[int(server[1:])].store.put(identity_of(self, JOB), name, data)

    def copies(self, name):
        return [one.store.get(identity_of(self, JOB), name) for one in self.servers.values()]

    async def maintain(self, later=0):
        for one in self.servers.values():
            await one.maintain(time.time() + later)


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr("orch.actors.blobs.overflow_of", lambda *_: None)
    return World(tmp_path)


def test_a_content_is_chosen_only_when_no_other_response_could_change_it():
    assert content_of(["a", "b"], 3) is None
    assert content_of(["a", "a", "b", ABSENT], 5) is None
    assert content_of(["a", "b", "b"], 3) == content_of(["b", ABSENT], 3) == "b"


async def test_a_write_needs_a_quorum_and_is_read_from_any_quorum(world):
    world.down = {2, 3}
    with pytest.raises(SystemFailure, match="only 1 of 3"):
        await world.servers[1].put(JOB, "lost", b"x")
    world.down = {3}
    await world.servers[1].put(JOB, "kept", b"x")
    world.down = {1}
    assert await world.servers[3].names(JOB) == ["kept"]
    assert await world.servers[3].get(JOB, "kept") == b"x"


async def test_a_minority_neither_lists_nor_denies_nor_serves_a_blob(world):
    world.seed("partial", s3=b"x")
    world.down = {1, 2}
    server = world.servers[3]
    for request in (lambda: server.names(JOB), lambda: server.get(JOB, "absent"), lambda: server.get(JOB, "partial")):
        with pytest.raises(SystemFailure):
            await request()


async def test_a_partial_write_loses_against_a_quorum_on_every_server(world):
    world.seed("result-0", s1=b"partial")
    await world.servers[1].put(JOB, "result-0", b"whole")
    assert [await one.get(JOB, "result-0") for one in world.servers.values()] == [b"whole"] * 3
    world.down = {3}
    with pytest.raises(SystemFailure):  # either content may have a quorum
        await world.servers[1].get(JOB, "result-0")
    world.down = set()
    await world.maintain()
    assert world.copies("result-0") == [b"whole"] * 3


async def test_a_write_that_meets_other_content_is_not_acknowledged(world):
    await world.servers[1].put(JOB, "result-0", b"first")
    await world.servers[2].put(JOB, "result-0", b"first")
    with pytest.raises(Conflict, match="written once"):
        await world.servers[2].put(JOB, "result-0", b"second")
    world.seed("result-1", s1=b"b")
    world.down = {3}
    for data in (b"a", b"c"):
        with pytest.raises(SystemFailure):
            await world.servers[2].put(JOB, "result-1", data)


async def test_a_partial_write_that_was_read_stays_the_content(world):
    world.seed("result-0", s1=b"partial")
    world.down = {3}
    assert await world.servers[2].get(JOB, "result-0") == b"partial"
    world.down = set()
    with pytest.raises(Conflict):
        await world.servers[3].put(JOB, "result-0", b"later")


async def test_three_partial_writes_converge(world):
    world.seed("result-0", s1=b"a", s2=b"b", s3=b"c")
    (content,) = {await one.get(JOB, "result-0") for one in world.servers.values()}
    await world.maintain()
    assert world.copies("result-0") == [content] * 3


async def test_the_last_copy_is_replicated(world):
    world.seed("result-0", s3=b"x")
    await world.maintain()
    assert world.copies("result-0") == [b"x"] * 3


async def test_a_part_matches_its_name(world):
    name = f"part-{digest_of(b'right')}"
    with pytest.raises(BadRequest, match="another SHA-256 digest"):
        await world.servers[1].put(JOB, name, b"wrong")
    world.seed(name, s1=b"right", s2=b"right", s3=b"right")
    next(world.directory.glob(f"1/blobs/*/{name}")).write_bytes(b"damaged")
    assert await world.servers[1].get(JOB, name) == b"right"
    await world.maintain()
    assert world.copies(name) == [b"right"] * 3


@pytest.mark.parametrize("change", ["job", "namespace", "upload"])
async def test_a_later_bearer_of_the_name_sees_no_earlier_blob(world, change):
    world.seed("result-0", s1=b"old", s2=b"old", s3=b"old")
    world.index, world.jobs = 20, {}
    if change == "namespace":
        world.spaces["team"] = Namespace(name="team", create_index=15)
    if change == "upload":
        await world.servers[1].put(JOB, "input", b"new")
    world.index, world.jobs = 30, {JOB: SimpleNamespace(create_index=25)}
    assert await world.servers[2].names(JOB) == ["input"] * (change == "upload")
    assert await world.servers[2].get(JOB, "result-0") is None


async def test_blobs_end_with_their_job_and_an_upload_waits_an_hour_for_its_job(world):
    world.seed("result-0", s1=b"12345", s2=b"12345", s3=b"12345")
    world.jobs = {}
    world.servers[1].store.put(identity_of(world, ("team", "next")), "input", b"123")
    await world.maintain()
    assert world.servers[1].store.usage() == {"team": 3}
    await world.maintain(later=7200)
    assert list(world.directory.glob("*/blobs/*")) == []


async def test_a_namespace_stores_no_more_than_its_limit_also_after_a_restart(world):
    world.spaces["team"] = Namespace(name="team", create_index=2, policy=NamespacePolicy(max_stored_bytes=10))
    world.seed("result-0", s1=b"123456", s2=b"123456", s3=b"123456")
    world.servers = {number: world.start(number) for number in world.servers}
    with pytest.raises(BadRequest, match=r"stores 6 bytes.*max_stored_bytes of 10"):
        await world.servers[1].put(("team", "unregistered"), "input", b"12345")
    await world.servers[1].put(("team", "unregistered"), "input", b"1234")


async def test_a_directory_of_format_version_2_opens(world):
    for number in world.servers:
        path = world.directory / f"{number}/blobs" / hashlib.sha256(json.dumps(JOB).encode()).hexdigest()[:32]
        path.mkdir(parents=True)
        (path / "_job.json").write_text(json.dumps(JOB))
        (path / "result-0").write_bytes(b"old")
    await world.maintain(later=7200)
    assert await world.servers[1].get(JOB, "result-0") == b"old"
    world.jobs[JOB] = SimpleNamespace(create_index=25)
    assert await world.servers[1].get(JOB, "result-0") is None
