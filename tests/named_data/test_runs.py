"""Real tasks that read and publish named data."""

import os
import re

import pytest

import orch
from orch.common.run_data.remote import Remote
from orch.core.run_data.chunks import digest_of
from orch.core.state.run_data import stored
from orch.model.run_data.data_refs import NODE_ATTRIBUTE
from tests.named_data.teams import Team, failure, output
from tests.support.history import maintain
from tests.support.marks import needs_isolation
from tests.support.steered_run import GANG
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


def stored_bytes(team):
    return team.world.cluster.read(stored.usage)[team.name]


def test_a_pipeline_is_submitted_at_once_and_its_model_outlasts_all_jobs(team):
    team.put("model", {"weights": "an older model"})
    gate = team.directory.parent / "gate"
    script = f"while [ ! -e {gate} ]; do sleep 0.05; done; mkdir out; echo text > out/train"
    prepare = team.submit("prepare", script, {"Publish": ["corpus:local/out"]})
    settings = {"inputs": ["corpus:data"], "publish": ["model:out"], "outputs": ["loss"]}
    train = team.run("mkdir out; tr a-z A-Z < data/train > out/weights; echo 1 > loss", after=prepare, **settings)
    inputs = ["model:weights", "corpus:deep/data", f"job:{train.id}:loss:metrics"]
    evaluate = team.run("cat weights/weights deep/data/train metrics/loss; touch deep/own", after=train, inputs=inputs)
    gate.touch()
    assert output(evaluate) == "TEXT\ntext\n1"
    assert [path.name for path in train.download(team.directory / "got")] == ["loss"]
    for job in (evaluate, train, prepare):
        team.world.collect(job.id, team.name)
        job.stop(purge=True)
    maintain(team.world, 10**7)
    version = team.data.show("model").versions[0]
    assert (version.ref, version.size, version.job_id, version.inputs) == ("model@2", 5, train.id, ("corpus@1",))
    assert team.read("model") == {"weights": b"TEXT\n"}
    lineage = team.cluster.client.get("/v1/data/lineage/corpus").data
    assert [one["Ref"] for one in lineage] == ["corpus@1", "model@2"]


def test_a_pipeline_keeps_its_versions_after_its_first_jobs_were_collected(team):
    team.submit("prepare", "mkdir out; echo own > out/text", {"Publish": ["corpus:local/out"]})
    team.submit("tokenize", "true", {}, Orch={"After": ["prepare"]})
    gate = team.directory.parent / "gate"
    team.submit("train", f"while [ ! -e {gate} ]; do sleep 0.05; done", {}, Orch={"After": ["tokenize"]}).wait()
    team.world.collect("tokenize", team.name)
    team.put("corpus", {"text": "of another pipeline"})
    evaluate = team.submit("evaluate", "cat in/text", {"Inputs": ["corpus:local/in"]}, Orch={"After": ["train"]})
    gate.touch()
    assert output(evaluate) == "own"


def test_the_lineage_of_a_version_has_the_other_inputs_of_its_descendants(team):
    inputs = [f"{team.put(name, {'file': name})}:local/{name}" for name in ("corpus", "base", "gone")]
    team.submit("train", "echo 1 > w", {"Inputs": inputs, "Publish": ["model:local/w"]}).wait("complete")
    team.data.delete("gone@1")
    lineage = team.cluster.client.get("/v1/data/lineage/corpus").data
    assert [one["Ref"] for one in lineage] == ["corpus@1", "model@1", "base@1"]


@pytest.mark.parametrize("settings", [{}, {"array": "0"}])
def test_a_run_publishes_no_repository(team, settings):
    script = "mkdir -p out/.git out/inner; echo login | tee out/.git/config out/inner/.git; echo 1 > out/weights"
    team.run(script, publish=["model:out"], **settings).wait("complete")
    assert list(team.read("model").values()) == [b"1\n"]


def test_publishing_stores_no_second_copy_and_does_not_keep_the_checkpoint(team):
    script = "mkdir out; head -c 3000000 /dev/urandom > out/w; head -c 2000000 /dev/urandom > ckpt/state"
    job = team.submit("train", script, {"Publish": ["model:local/out"], "Checkpoint": "local/ckpt"}).wait("complete")
    assert 5_000_000 <= stored_bytes(team) < 5_010_000
    job.stop(purge=True)
    wait_until(lambda: 3_000_000 <= stored_bytes(team) < 3_010_000)
    team.data.delete("model@1")
    wait_until(lambda: stored_bytes(team) == 0)


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("mkdir out; echo x > out/w; exit 3", "exited with code 3"),
        ("true", "did not write its output local/out"),
        ("mkdir out", 'wrote no data to local/out, which it must publish as "model"'),
        ("mkdir out blobs; echo x > blobs/1; echo y > out/y; ln -s ../blobs/1 out/w", "outside local/out"),
    ],
)
def test_a_run_without_its_files_fails_and_publishes_nothing(team, script, message):
    job = team.submit("train", script, {"Publish": ["model:local/out"]})
    after = team.submit("evaluate", "true", {"Inputs": ["model:local/in"]}, Orch={"After": ["train"]})
    assert message in failure(job)
    assert 'dependency "train" failed' in failure(after)
    assert team.data.list() == []


def test_a_gang_publishes_the_files_of_all_ranks(team):
    script = "mkdir out; echo $NOMAD_ALLOC_INDEX > out/shard$NOMAD_ALLOC_INDEX; ln -s $PWD/out/shard0 out/first"
    team.submit("gang", script, {"Publish": ["model:local/out"]}, **GANG).wait("complete")
    assert team.read("model") == {"shard0": b"0\n", "shard1": b"1\n", "first": b"0\n"}


def test_an_array_reads_an_input_and_publishes_the_outputs_of_its_items(team):
    team.put("raw", {"text": "raw"})
    team.write({"data/stale": "not uploaded"})
    script = "mkdir out; cat data/* > out/part$ORCH_ARRAY_INDEX; echo $ORCH_ARRAY_INDEX > out/log.txt"
    flags = ["-array", "0-2", "-max-parallel", "2", "-memory", "100MiB", "-input", "raw:data", "-publish", "shards:out"]
    assert "Published shards@1" in team.cli("run", *flags, "--", "sh", "-ec", script)
    logs = {f"log.item-{index}.txt": b"%d\n" % index for index in range(3)}
    assert team.read("shards") == {"part0": b"raw", "part1": b"raw", "part2": b"raw", **logs}
    assert not (team.directory / "out").exists()


def test_an_array_without_files_fails(team):
    assert "no item wrote data to out" in team.cli(
        "run", "-array", "0-1", "-max-parallel", "1", "-publish", "shards:out", "--", "true", code=1
    )


def test_a_function_reads_and_publishes(team):
    team.put("corpus", {"text": "abc"})

    @orch.function(cluster=team.cluster, memory=100, inputs=["corpus:data"], publish=["upper:result.txt"])
    def convert():
        with open("data/text") as text, open("result.txt", "w") as result:
            result.write(text.read().upper())

    convert.submit().wait("complete", 60)
    assert team.read("upper") == {"result.txt": b"ABC"}


@needs_isolation
def test_readers_share_one_read_only_tree_which_stays_while_they_run(team, world):
    team.put("model", {"weights": os.urandom(3 << 20), "config": "{}"})
    script = "touch in/lock; touch in/weights || stat -c %i in/weights; sleep 600"
    node = {
        "constraint": {"attribute": "${node.unique.name}", "operator": "=", "value": "n1"},
        "kill_signal": "SIGKILL",
    }
    jobs = [team.run(script, inputs=["model:in"], **node) for _ in range(3)]
    wait_until(lambda: all(list(job.wait().logs()) for job in jobs), timeout=30)
    (tree,) = team.trees()
    assert {line for job in jobs for line in job.logs()} == {str((tree / "weights").stat().st_ino)}
    assert sorted(path.name for path in tree.iterdir()) == ["config", "weights"]
    with pytest.raises(orch.Conflict, match=f"model@1 is in use by .*{jobs[0].id}"):
        team.data.delete("model@1")
    options = dict(world.parts.nodes["n1"].client._shared.config.options)

    async def restart():
        await world.parts.nodes["n1"].close()
        world.parts.start_node("n1", options=options)

    world.do(restart())
    trees = world.parts.nodes["n1"].client.inputs
    trees.free_space(lambda: True)
    assert team.trees() == [tree]
    for job in jobs:
        job.stop()
    wait_until(lambda: trees.free_space(lambda: True) or not team.trees())


def test_placement_prefers_the_node_that_has_the_input(team, world):
    for name in ("n1", "n2"):
        team.put(name, {"text": name})
        options = {"Inputs": [f"{name}:local/data"]}
        pinned = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": name}]
        team.submit(f"fetch-{name}", "true", options, Constraints=pinned).wait("complete")
        node = world.parts.nodes[name].client
        wanted = node.inputs.attributes()[NODE_ATTRIBUTE]
        wait_until(lambda: world.cluster.read(lambda s: s.node(node.node_id).attributes.get(NODE_ATTRIBUTE)) == wanted)  # noqa: B023
    for number, name in enumerate(("n1", "n2") * 3):
        job = team.submit(f"read-{number}", "true", {"Inputs": [f"{name}:local/data"]}).wait("complete")
        assert [alloc["NodeName"] for alloc in job.allocations()] == [name]


def test_a_second_node_gets_an_input_from_the_tree_of_the_first(team, world, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.transfers.SHARED_FROM_BYTES", 1)
    content = os.urandom(1 << 20)
    team.put("corpus", {"text": content})
    from_store = []
    get = Remote.get
    monkeypatch.setattr(Remote, "get", lambda remote, digest: from_store.append(digest) or get(remote, digest))
    topics = world.parts.server.run_data._tracker._topics
    for name in ("n1", "n2"):
        pinned = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": name}]
        team.submit(name, "test -s data/text", {"Inputs": ["corpus:local/data"]}, Constraints=pinned).wait("complete")
        wait_until(lambda: any(topic.holders for topic in list(topics.values())))
    assert from_store.count(digest_of(content)) == 1


def test_a_service_keeps_its_version_until_it_is_submitted_again(team):
    def submit():
        options = {"Inputs": ["model@live:local/model"]}
        update = {"MinHealthyTime": 1, "HealthCheck": "task_states"}
        job = team.submit("serve", "cat model/w; echo; exec sleep 600", options, Type="service", Update=update)
        return job, job.describe()["Version"], job.describe()["TaskGroups"][0]["Tasks"][0]["Orch"]["Inputs"]

    team.data.tag(team.put("model", {"w": "one"}), "live")
    assert submit()[1:] == submit()[1:] == (0, ["model@1:local/model"])
    team.data.tag(team.put("model", {"w": "two"}), "live")
    job, *pinned = submit()
    assert pinned == [1, ["model@2:local/model"]]
    wait_until(lambda: "two" in job.wait("healthy").logs())
    team.data.delete("model@1")
    job.stop()


def test_sharing_is_explicit_and_shows_no_other_file(team, world, tmp_path):
    other = Team(world, tmp_path)
    script = "mkdir out; echo public > out/w; head -c 9000000 /dev/zero > out/big; echo secret > ckpt/s"
    team.submit("train", script, {"Publish": ["model:local/out"], "Checkpoint": "local/ckpt"}).wait("complete")
    ref = f"{team.name}/model"
    with pytest.raises(orch.NotFound, match="shares no data named"):
        other.run("true", inputs=[f"{ref}:in"])
    with pytest.raises(orch.Forbidden):
        other.cluster.client.get("/v1/data/name/model", namespace=team.name)
    team.data.share("model", other.name)
    (name,) = other.data.list()
    assert (name.ref, name.versions[0].job_id) == (ref, "")
    assert other.read(ref) == {"w": b"public\n", "big": bytes(9_000_000)}
    assert output(other.run("cat in/w", inputs=[f"{ref}:in"])) == "public"
    with pytest.raises(orch.BadRequest, match="only namespace"):
        other.data.delete(f"{ref}@1")
    team.data.share("model", other.name, revoke=True)
    assert other.data.list() == []
    with pytest.raises(orch.NotFound):
        other.cluster.client.get(f"/v1/run-data/version/{ref}@1")


def test_the_commands(team):
    cache = team.write({"blobs/1": "weights", "snapshot/config": "{}"}, "../cache")
    (cache / "snapshot/model.bin").symlink_to("../blobs/1")
    (cache / "snapshot/same").symlink_to("config")
    assert team.cli("data", "put", "model", str(cache / "snapshot")) == "model@1\n"
    assert team.cli("data", "tag", "model", "best") == 'Tagged model@1 as "best"\n'
    assert 'no data named "modle": the nearest name is model' in team.cli(
        "run", "-input", "modle:in", "--", "ls", code=125
    )
    assert team.cluster.jobs() == []
    first = team.cli(
        "run", "-detach", "-input", "model@best:in", "-publish", "model:out", "--", "cp", "-rL", "in", "out"
    ).splitlines(keepends=True)[0]
    assert team.cli("run", "-after", first.strip(), "-input", "model:in", "--", "cat", "in/model.bin").startswith(
        "weights"
    )
    assert re.search(r"model +2 +11 B .* 2 +best", team.cli("data", "list"))
    assert re.search(rf"Run += {first}(.*\n)*Inputs += model@1", team.cli("data", "show", "model@2"))
    assert re.search(r"7 B +model.bin", team.cli("data", "show", "-files", "model@best"))
    assert re.search(r"Published += model@2 \(11 B\)", team.cli("job", "status", first.strip()))
    team.cli("data", "get", "model@1")
    assert ((team.directory / "model/model.bin").read_text(), (team.directory / "model/same").is_symlink()) == (
        "weights",
        True,
    )
    shell = team.cli("shell", "-after", first.strip(), "-input", "model:in", text="cat in/model.bin; exit\n")
    assert "weights" in shell
    assert "such as model@2" in team.cli("data", "delete", "model", code=1)
    team.cli("data", "share", "model", "default")
    assert "can now" not in team.cli("data", "share", "-revoke", "model", "default")
    team.cli("data", "tag", "-delete", "model", "best")
    team.cli("data", "delete", "-all", "model")
    assert team.put("model", {"w": "again"}) == "model@3"


def test_a_quota_covers_names_and_a_namespace_with_names_is_not_deleted(team, world):
    world.client.put(f"/v1/namespace/{team.name}", {"Name": team.name, "Policy": {"MaxStoredBytes": 3 << 20}})
    team.put("first", {"w": os.urandom(2 << 20)})
    with pytest.raises(orch.BadRequest, match="max_stored_bytes"):
        team.put("second", {"w": os.urandom(2 << 20)})
    with pytest.raises(orch.OrchError, match='still has the data name "first"'):
        world.client.delete(f"/v1/namespace/{team.name}")
    team.data.delete("first", all=True)
    world.client.delete(f"/v1/namespace/{team.name}")


@needs_isolation
def test_a_mounted_input_counts_for_its_readers_namespace_and_may_exceed_its_limit(team):
    def report():
        for agent in team.world.parts.nodes.values():
            team.world.do(agent.cache_reports.report())

    report()
    team.put("padded", {"zeros": "0" * 2_000_000})
    team.world.client.put(f"/v1/namespace/{team.name}", {"Name": team.name, "Policy": {"MaxStoredBytes": 3_000_000}})
    reader = team.submit("reader", "sleep 300", {"Inputs": ["padded:local/in"]})
    wait_until(lambda: [one["ClientStatus"] for one in reader.allocations()] == ["running"], "the reader")
    report()
    server = team.world.parts.server
    assert team.world.do(server.cached_bytes("all"))[team.name] >= 2_000_000
    team.put("more", {"text": "still stored"})
    assert [one["ClientStatus"] for one in reader.allocations()] == ["running"]
    reader.stop()
