"""The list of runs: whose runs are "mine", what a token may see, and runs that only history has."""

from __future__ import annotations

import json
import os

import pytest

import orch
from orch.cli.command import COMMON, Call
from orch.cli.commands.overview import QUEUES
from orch.cli.display.restore_report import warn_of_stops
from orch.cli.flags import parse
from orch.model.errors import BadRequest, NotFound
from orch.server.api.runs import collected_rows, selection
from tests.support.cli import run as run
from tests.support.history import batch, world_of
from tests.support.history import short_rounds as short_rounds
from tests.support.wait import wait_until

WRITER = 'namespace "default" { policy = "write" }'


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with world_of(tmp_path_factory.mktemp("list"), {"acl_enabled": "1"}) as made:
        made.client.put("/v1/node/pool/empty", {"Name": "empty"})
        yield made


@pytest.fixture
def cli(world, run):
    return lambda client, *words: run(words[0], "-address", world.address, "-token", client.token, *words[1:])


def start(client, directory, name, **settings):
    (directory / "fail.py").write_text("raise KeyError('a private label')")
    settings |= {"cluster": orch.Cluster(client), "working_dir": directory, "cpu": 50, "memory": 128}
    return orch.run_script(directory / "fail.py", "a secret", name=name, **settings)


def test_names_and_patterns_stop_only_the_users_own_jobs(world, cli, tmp_path):
    ann, bob, eve = (world.client_with(name, WRITER) for name in ("ann", "bob", "eve"))
    own, other = (start(user, tmp_path, "sweep", node_pool="empty") for user in (ann, bob))
    assert cli(ann, "outputs").err.startswith(f"Your latest run: {own.id}")
    assert cli(ann, "logs", "sweep").err.startswith(f"Your newest match: {own.id}")
    assert [job["ID"] for job in json.loads(cli(bob, "ls", "-mine", "-json").out)] == [other.id]
    assert "names only jobs of other users" in cli(eve, "cancel", "-yes", "sweep").err
    assert cli(eve, "cancel", "-all", "-yes").out == "Nothing to stop: you have no unfinished run\n"
    assert cli(ann, "cancel", "-yes", "*").code == 0
    assert (own.describe()["Stop"], other.describe()["Stop"]) == (True, False)
    assert cli(eve, "cancel", other.id).out == f"Stopped {other.id}\n"


def test_a_stop_does_not_make_an_old_run_the_latest(world, cli, tmp_path):
    user = world.client_with("stopper", WRITER)
    old, new = (start(user, tmp_path, "same", node_pool="empty") for _ in range(2))
    new.stop()
    old.stop()
    wait_until(lambda: old.status() == new.status() == "dead")
    assert new.id in cli(user, "logs").err.splitlines()[0] and new.id in cli(user, "logs", "same").err.splitlines()[0]


def test_a_failed_run_is_listed_by_permission_also_after_its_garbage_collection(world, cli, tmp_path):
    user = world.client_with("night", WRITER)
    reader = world.client_with("reader", 'namespace "default" { capabilities = ["read-job", "list-jobs"] }')
    outsider = world.client_with("outsider", 'namespace "other" { policy = "write" }')
    job = start(user, tmp_path, "last night")
    wait_until(lambda: job.status() == "dead")
    for _ in ("in the state", "in history"):
        [row] = json.loads(cli(user, "ls", "-json", "last night").out)
        assert (row["State"], row["Command"]) == ("failed", "fail.py 'a secret'")
        assert row["Cause"] == "KeyError: 'a private label'"
        for words in (("logs",), ("logs", "last night")):
            assert "KeyError: 'a private label'" in cli(user, *words).out
        [row] = (row for row in json.loads(cli(reader, "ls", "-json").out) if row["ID"] == job.id)
        assert (row["Command"], row["Cause"]) == ("", "exited with code 1")
        assert reader.get("/v1/ui/jobs", search=job.id).data["Items"][0]["Cause"] == "exited with code 1"
        assert reader.get("/v1/ui/jobs", search="a secret").data["Total"] == 0
        [row] = (row for row in user.get("/v1/ui/jobs", search="A Secret").data["Items"] if row["ID"] == job.id)
        assert (row["Command"], row["Cause"]) == ("fail.py 'a secret'", "KeyError: 'a private label'")
        assert user.get(f"/v1/state/job/{job.id}").data["Cause"] == "KeyError: 'a private label'"
        fault = reader.get(f"/v1/state/job/{job.id}").data["Fault"]["AllocID"]
        paths = (f"state/job/{job.id}", f"outcome/job/{job.id}", f"job/{job.id}/allocations", f"allocation/{fault}")
        for path in paths:
            assert "private" not in json.dumps(reader.get(f"/v1/{path}", history=True).data).replace("private/", "")
        assert job.id not in "".join(cli(outsider, "ls", "-namespace", "*")[1:])
        assert job.id not in "".join(cli(outsider, "overview")[1:])
        world.collect(job.id)


def test_a_map_and_an_array_name_each_kind_of_exception(world, tmp_path):
    def check(number):
        raise KeyError("id") if number == 2 else ValueError("bad row\nin a.csv")

    (tmp_path / "item.py").write_text(
        "import os; raise [ValueError('a\\nb'), SystemExit('NaN')][os.environ['ORCH_ARRAY_INDEX'] == '2']"
    )
    settings = {"cluster": orch.Cluster(world.client), "working_dir": tmp_path, "memory": 128, "cpu": 50}
    calls = orch.function(**settings)(check).map(range(3), max_parallel=1)
    items = orch.run_script(tmp_path / "item.py", array="0-2", max_parallel=1, **settings)
    wait_until(lambda: calls.status() == items.status() == "dead")
    for _ in ("in the state", "in history"):
        assert [world.client.get(f"/v1/state/job/{job.id}").data["Cause"] for job in (calls, items)] == [
            "call 0 (and 1 more): ValueError: bad row\nin a.csv; call 2: KeyError: 'id'",
            "item 0 (and 1 more): ValueError: a\nb; item 2: NaN",
        ]
        world.collect(calls.id)
        world.collect(items.id)


def test_the_state_of_a_kept_worker_without_a_call_is_idle(world, tmp_path):
    settings = {"cluster": orch.Cluster(world.client), "working_dir": tmp_path, "memory": 128, "cpu": 50}
    kept = orch.function(keep_warm="1m", **settings)(lambda: 1)
    call = kept.submit()
    assert call.result(60) == 1
    wait_until(lambda: world.client.get(f"/v1/state/job/{call.id}").data["State"] == "idle", timeout=10)
    world.client.delete(f"/v1/job/{call.id}")


def test_a_single_run_cannot_be_scaled(world, tmp_path):
    job = start(world.client, tmp_path, "once", node_pool="empty")
    for count in (0, 2):
        with pytest.raises(BadRequest, match="runs its program once"):
            world.client.put(f"/v1/job/{job.id}/scale", {"Target": {"Group": "main"}, "Count": count})
    job.stop()


def test_large_texts_and_maps_stay_out_of_the_state(world):
    node, large = world.client.get("/v1/nodes").data[0]["ID"], {"k": "x" * 300_000}
    for path, body in {
        "namespace": {"Name": "large", "Meta": large},
        "job/any/dispatch": {"Meta": large},
        "job/any/scale": {"Target": {"Group": "g"}, "Message": large["k"]},
        "node/pool/large": {"Name": "large", "Meta": large},
        f"node/{node}/drain": {"Meta": large},
    }.items():
        with pytest.raises(BadRequest, match=r"(Meta|Message) has more than 262,144 characters"):
            world.client.put(f"/v1/{path}", body)
    with pytest.raises(BadRequest, match="dynamic Meta has more than"):
        world.client.request("POST", "/v1/client/metadata", {"NodeID": node, "Meta": large}, {})


def test_an_array_has_its_counts_its_cause_and_its_files_also_in_history(world, tmp_path):
    script = "echo item $ORCH_ARRAY_INDEX > out; exit $((ORCH_ARRAY_INDEX == 0 ? 0 : 3))"
    settings = {"cluster": orch.Cluster(world.client), "working_dir": tmp_path, "memory": 128, "outputs": ["out"]}
    job = orch.run_command("sh", "-c", script, array="0-2", max_parallel=1, **settings)
    wait_until(lambda: job.status() == "dead")

    def get(path, **params):
        return world.client.get(f"/v1/{path}", **params).data

    assert get(f"health/job/{job.id}")["Items"] == {"Succeeded": 1, "Failed": 2}
    assert get("runs/counts", job=job.id)["Failed"] == 2
    for _ in ("in the state", "in history"):
        [row] = get("runs/list", match=job.id, details=True)["Jobs"]
        assert (row["State"], row["ItemCount"], row["ItemsDone"], row["ItemsFailed"]) == ("failed", 3, 1, 2)
        assert row["Cause"].startswith("item 1 (and 1 more): ")
        assert get("ui/jobs", search=job.id)["Items"][0]["Cause"] == row["Cause"]
        assert get(f"state/job/{job.id}")["Cause"] == row["Cause"]
        assert b"".join(world.client.read("/v1/runs/output", job=job.id, item=2, name="out")) == b"item 2\n"
        with pytest.raises(NotFound):
            get("runs/output", job=job.id, item=3, name="out")
        world.collect(job.id)
    assert [row["ID"] for row in get("runs/list", match=f"{job.id[:-3]}*")["Jobs"]] == [job.id]
    assert job.id in [row["ID"] for row in get("runs/list")["Jobs"]]
    assert job.id not in str(get("runs/list", finished=0))


@pytest.mark.slow
def test_the_flags_of_logs_outputs_ls_and_cancel(world, run, tmp_path, monkeypatch):
    user = world.client_with("flags", WRITER)
    monkeypatch.setenv("ORCH_ADDR", world.address)
    monkeypatch.setenv("ORCH_TOKEN", user.token)
    monkeypatch.chdir(tmp_path)
    settings = {"cluster": orch.Cluster(user), "working_dir": tmp_path, "cpu": 50, "memory": 128, "outputs": ["out"]}
    (tmp_path / "notes").write_text("old")
    script = "echo one; echo two; echo three >&2; echo 1 >out; echo new >notes; echo 2 >$ORCH_CHECKPOINT_DIR/save"
    single = orch.run_command("sh", "-c", script, **settings)
    assert sorted(run("logs", "-f").out.split()) == ["one", "three", "two"]
    assert run("logs", "-stderr").out == "three\n"
    assert run("logs", "-stdout", "-n", "1").out == run("logs", "-stdout", "-tail", "-c", "4").out == "two\n"
    assert run("logs", "-group", "other").code == run("logs", "-task", "other").code == 1
    assert run("outputs", "-list").out.split() == ["2", "out"]
    assert run("outputs", "-list", "-edits").out.split() == ["4", "notes"]
    assert "save" in run("outputs", "-list", "-checkpoint").out
    assert run("outputs", "-list", "-generation", "0.0").code == 1

    orch.run_command("sh", "-c", "echo $ORCH_ARRAY_INDEX | tee out", array="0-1", **settings).wait("complete")
    assert run("logs", "-item", "1").out == "1\n"
    assert run("outputs", "-item-directories", "-o", "got").code == 0
    assert (tmp_path / "got/item-1/out").read_text() == "1\n"

    queued = [orch.run_command("true", node_pool="empty", **settings) for _ in range(11)]
    assert queued[0].id in run("cancel", "-all", "-dry-run").out and not queued[0].describe()["Stop"]
    assert run("cancel", "-yes", f"{queued[0].id}*").code == 0 and queued[0].describe()["Stop"]
    assert run("stop", "-all", "-yes", "-detach").code == 0 and all(job.describe()["Stop"] for job in queued)
    world.finish(batch("of-another-user", "true"))
    assert len(json.loads(run("ls", "-mine", "-json").out)) == 13
    assert single.id not in run("ls").out and single.id in run("ls", "-all").out


@pytest.fixture
def empty_world(tmp_path):
    with world_of(tmp_path, {"acl_enabled": "1"}) as made:
        yield made


def test_ls_all_gives_every_collected_job_its_row_however_many_requests_that_takes(empty_world, run, monkeypatch):
    monkeypatch.setattr(collected_rows, "READ_SECONDS", -1)
    monkeypatch.setattr(collected_rows, "BATCH", 1)
    monkeypatch.setattr(selection, "MAX_SEARCHED", 1)
    world, names = empty_world, ["first", "second", "third"]

    def ls(*words):
        return run("ls", "-address", world.address, "-token", world.token, "-json", *words)

    for code, name in enumerate(names, 1):
        world.finish(batch(name, f"exit {code}"))
    before = json.loads(ls().out)
    assert [row["Cause"] for row in before] == [f"exited with code {code}" for code in (3, 2, 1)]
    for name in names:
        world.collect(name)
    for words in ((), ("-mine",), ("*",)):
        after = ls(*words)
        assert json.loads(after.out) == before
        assert after.err.splitlines() == ["Reading history: 2 to go", "Reading history: 1 to go"]


def test_the_servers_count_jobs_allocations_and_failures(empty_world):
    world = empty_world
    world.finish(batch("bad", "exit 3"))
    world.finish(batch("good", "true"))
    world.submit(batch("live", "exec sleep 300"))

    def running():
        counted = world.client.get("/v1/ui/activity", namespace="*").data
        return "running" in counted["Allocations"] and counted

    counted = wait_until(running)
    assert counted["Jobs"] == {"dead": 2, "running": 1}
    assert counted["Allocations"] == {"complete": 1, "failed": 1, "running": 1}
    assert [failure["Why"] for failure in counted["Failures"]] == ["exited with code 3"]
    gauges = world.client.get("/v1/ui/gauges").data
    assert {f"nomad.{name}" for name in QUEUES} <= gauges.keys() and gauges["nomad.raft.appliedIndex"] > 0


@pytest.mark.parametrize("limit", ["-1", str(2**40)])
def test_a_bad_limit_is_rejected(world, limit):
    with pytest.raises(BadRequest, match="take a number of jobs"):
        world.client.get("/v1/runs/list", finished=limit)


@pytest.mark.parametrize("words", ["top -n 1", "namespace delete team", "team revoke team member"])
def test_a_count_or_a_few_rows_need_no_whole_list(world, run, monkeypatch, words):
    monkeypatch.setenv("ORCH_ADDR", world.address)
    monkeypatch.setenv("ORCH_TOKEN", world.token)
    assert run("team", "create", "team").code == run("team", "invite", "team", "member").code == 0
    for number in range(24):
        job = batch(f"job-{number}", "true", Namespace="team", Datacenters=["none"])
        job["TaskGroups"][0]["Tasks"][0]["Driver"] = "exec"
        world.client.put("/v1/jobs", {"Job": job}, namespace="team")
        if number >= 12:
            world.client.delete(f"/v1/job/job-{number}", namespace="team")
    wait_until(lambda: len(world.client.get("/v1/queue", namespace="team").data) == 12)
    wait_until(
        lambda: [job["Status"] for job in world.client.get("/v1/jobs", namespace="team").data].count("dead") == 12
    )
    lengths, request = [], orch.Client.request

    def measured(*args, **params):
        response = request(*args, **params)
        lengths.append(len(response.data) if isinstance(response.data, list) else 0)
        return response

    monkeypatch.setattr(orch.Client, "request", measured)
    shown = run(*words.split()).out
    is_top = words.startswith("top")
    assert (max(lengths), "Queue (10 of 12)" in shown) == (10 if is_top else 12, is_top)


def test_a_restore_warns_only_of_running_allocations(world, capfd):
    world.finish(batch("ended", "true"))
    world.submit(batch("still-running", "exec sleep 300"))
    wait_until(
        lambda: (
            [one["ClientStatus"] for one in world.client.get("/v1/job/still-running/allocations").data] == ["running"]
        )
    )
    call = Call("operator snapshot restore", parse(COMMON, ()))
    call.client = world.client
    warn_of_stops(call, {})
    warned = {line.partition(".")[0] for line in capfd.readouterr().err.splitlines() if line.endswith("will stop")}
    assert "still-running" in warned and "ended" not in warned


def test_no_cause_of_a_call_or_an_item_has_a_secret(world, tmp_path, monkeypatch):
    def fail():
        raise ValueError(os.environ["KEY"])

    monkeypatch.setenv("OF_SHELL", "canary-of-a-shell")
    (tmp_path / "item.py").write_text(
        "import argparse, os\n"
        "assert os.environ['ORCH_ARRAY_INDEX'] == '0', os.environ['KEY']\n"
        "argparse.ArgumentParser().parse_args()"
    )
    settings = {"cluster": orch.Cluster(world.client), "working_dir": tmp_path, "memory": 128, "cpu": 50}
    settings["secrets"] = {"KEY": "canary-key"}
    call = orch.function(**settings)(fail).submit()
    items = orch.run_script(tmp_path / "item.py", "--token=canary-of-a-shell", array="0-1", max_parallel=1, **settings)
    wait_until(lambda: call.status() == items.status() == "dead")
    assert [world.client.get(f"/v1/state/job/{job.id}").data["Cause"] for job in (call, items)] == [
        "ValueError: <redacted>",
        "item 0: exit code 2: item.py: error: unrecognized arguments: --token=<redacted>; "
        "item 1: AssertionError: <redacted>",
    ]
    with pytest.raises(Exception, match="ValueError: <redacted>") as raised:
        call.result(60)
    assert "canary" not in str(raised.value)


def test_a_stopped_array_without_a_finished_item_has_no_results_to_keep(world, tmp_path):
    settings = {"cluster": orch.Cluster(world.client), "working_dir": tmp_path, "node_pool": "empty"}
    job = orch.run_command("true", array="0-2", **settings)
    job.stop()
    wait_until(lambda: job.status() == "dead")
    world.client.request("PUT", "/v1/history/keep", None, {"job": job.id})
    assert world.client.get("/v1/history/expiry", job=job.id).data["Stored"] == ["logs"]


def test_no_line_of_orch_has_the_credentials_of_a_requirement(world, tmp_path):
    """The installers reject the requirement before they open its URL."""
    settings = {"cluster": orch.Cluster(world.client), "working_dir": tmp_path, "memory": 300, "cpu": 50}
    line = "% @ https://canary-token@127.0.0.1:1/canary-key/a.whl"
    job = orch.run_command("true", pip=[line], secrets={"KEY": "canary-key"}, **settings)
    wait_until(lambda: job.status() == "dead", timeout=60)
    shown = "https://<redacted>@127.0.0.1:1/<redacted>/a.whl"
    own = [row for row in job.logs(stderr=True) if row.startswith(("installing", "could not install"))]
    assert len(own) >= 2 and all(shown in row for row in own)
    assert "canary" not in str([world.client.get(f"/v1/{kind}/{job.id}").data for kind in ("job", "state/job")])
