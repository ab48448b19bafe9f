"""The inputs of tasks that have no root file system of their own."""

import errno
import os

import pytest

from orch.node.fs.disk_space import used_bytes
from orch.node.fs.mounts import mount_points
from tests.named_data.teams import Team, output
from tests.support.history import world_of
from tests.support.marks import needs_root
from tests.support.steered_run import PINNED
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


def directory_of(world, job):
    return world.parts.nodes["n1"].client.runner(job.allocations()[0]["ID"]).folders.root


def mentions_copy(job):
    return "private copy of its inputs" in str(job.allocations()[0]["TaskStates"])


@needs_root
@pytest.mark.parametrize("has_overlays", [True, False])
def test_readers_share_a_mounted_tree_which_the_next_agent_removes(team, world, monkeypatch, has_overlays):
    def deny(*_, **__):
        raise OSError(errno.EINVAL, "no overlays")

    if not has_overlays:
        monkeypatch.setattr("orch.node.fs.mounts.mount_overlay", deny)
    team.put("model", {"w": os.urandom(3 << 20)})
    change = "test ! -e a/in/lock; touch a/in/lock;" if has_overlays else "touch a/in/lock || rm a/in/w ||"
    script = f"{change} mv a moved$$; stat -c %i moved$$/in/w; rm -f moved$$/in/w || true; exec sleep 600"
    jobs = [team.submit(name, script, {"Inputs": ["model:local/a/in"]}, **PINNED) for name in ("first", "second")]
    wait_until(lambda: all(list(job.wait().logs()) for job in jobs))
    world.client.put(f"/v1/client/allocation/{jobs[0].allocations()[0]['ID']}/restart", {}, namespace=team.name)
    wait_until(lambda: len(list(jobs[0].logs())) == 2)
    (tree,) = team.trees()
    assert {line for job in jobs for line in job.logs()} == {str((tree / "w").stat().st_ino)}
    roots = [directory_of(world, job) for job in jobs]
    assert [len(mount_points(root / "main/local")) for root in roots] == [1, 1]
    assert used_bytes(str(roots[0])) < 1 << 20 and not mentions_copy(jobs[0])
    options = dict(world.parts.nodes["n1"].client._shared.config.options)

    async def restart():
        await world.parts.nodes["n1"].close()
        world.parts.start_node("n1", options=options)

    world.do(restart())
    trees = world.parts.nodes["n1"].client.inputs
    trees.free_space(lambda: True)
    for job in jobs:
        job.stop()
    wait_until(lambda: not any(map(mount_points, roots)))
    assert (tree / "w").stat().st_size == 3 << 20
    wait_until(lambda: trees.free_space(lambda: True) or not team.trees())


def test_a_node_that_cannot_mount_says_so_and_makes_copies_that_end_with_their_allocations(team, world, monkeypatch):
    def deny(*_):
        raise OSError(errno.EPERM, "denied")

    monkeypatch.setattr("orch.node.fs.mounts._mount", deny)
    team.put("corpus", {"a/text": "intact"})
    script = "cat data/a/text; echo; chmod u+w data/a/text; echo damaged >> data/a/text; touch data/lock"
    for name in ("first", "second"):
        job = team.submit(name, script, {"Inputs": ["corpus:local/data"]}, **PINNED)
        assert output(job) == "intact" and mentions_copy(job)
    assert len(team.trees()) == 1
    wait_until(lambda: not list(directory_of(world, job).rglob("text")))


@needs_root
def test_the_items_of_an_array_read_the_shared_tree(tmp_path):
    with world_of(tmp_path / "cluster", {"acl_enabled": "true"}, node={"python.isolate": "0"}) as world:
        team = Team(world, tmp_path)
        team.put("raw", {"text": "raw"})
        flags = ["-array", "0-1", "-max-parallel", "1", "-memory", "100MiB", "-input", "raw:in", "-publish", "ids:out"]
        script = "mkdir out; touch in/lock; stat -c %i in/text > out/$ORCH_ARRAY_INDEX"
        team.cli("run", *flags, "--", "sh", "-ec", script)
        (tree,) = team.trees()
        assert team.read("ids") == dict.fromkeys("01", b"%d\n" % (tree / "text").stat().st_ino)
        wait_until(lambda: not mount_points(tmp_path))
