"""Real tasks whose nodes restore and store their files."""

import json
import os
from pathlib import Path

import pytest

from orch.common.run_data.transfer import Sender, read_generation
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import FileRole
from orch.model.tenants.shares import Pool
from orch.node.fs.disk_space import Disk
from orch.sdk.client.run_data import resume
from orch.sdk.jobs.stored_files import Wanted, take
from tests.support import run_blocks
from tests.support.history import batch, cli
from tests.support.manifests import paths_in
from tests.support.steered_run import GANG, PINNED
from tests.support.wait import wait_until
from tests.support.webhook_receiver import receiver  # noqa: F401

pytestmark = pytest.mark.slow


def test_a_generation_has_what_the_run_did_to_its_upload_in_any_attempt(run):
    code = """
        if os.path.exists("out/new"):
            status = os.stat("out/same")
            print(*sorted(os.listdir("out")), os.path.samefile("out/new", "out/twin"))
            print(oct(status.st_mode), status.st_mtime_ns, status.st_uid == os.getuid())
            write("out/late"), write("model.pt"), write("__pycache__/a.pyc")
            sys.exit()
        write("out/changed"), os.remove("out/gone"), write("out/new"), os.link("out/new", "out/twin")
        write("c/step", "")
        signal.pause()
    """
    run.start(code, dict.fromkeys(("out/same", "out/changed", "out/gone", "data"), b"old"), outputs=["out"])
    wait_until(lambda: {"out/twin", "c/step"} <= run.files().keys())
    run.move()
    run.end()
    assert run.log() == "changed new same twin True\n0o100750 7 True\n"
    manifest = run.manifest()
    assert {
        entry.path[15:]: (entry.uploaded_digest, entry.is_restored) for entry in manifest.entries if entry.size
    } == {
        b"changed": (digest_of(b"old"), True),
        b"new": (b"", True),
        b"twin": (b"", True),
        b"late": (b"", False),
    }
    assert [(entry.path, entry.chunks) for entry in manifest.of(FileRole.DELETED)] == [(b"local/code/out/gone", b"")]
    assert ([entry.path for entry in manifest.of(FileRole.UNDECLARED)], len(manifest.of(FileRole.LEFT_NEW))) == (
        [b"local/code/model.pt"],
        0,
    )


def test_small_files_outlast_disk_pressure(run):
    run.start('write("junk"), write("c/step"), wait("never")', {"script": b""})
    wait_until(lambda: "c/step" in run.files())
    runner, evicted = run.runner(), run.allocs()[0]["ID"]
    node = run.world.parts.nodes[run.allocs()[0]["NodeName"]].client
    node._disk_watch._evict(runner, Disk(runner.folders.root, Pool.DISK), "low")
    wait_until(lambda: runner.is_finished and not (runner.folders.task("main") / "local/code/junk").exists())
    with run.remote() as remote:  # the replacement may have stored a newer generation already
        own = (parts for parts in remote.describe().generations if parts[0].alloc_id == evicted)
        manifest = read_generation(remote, next(own))
    assert [entry.path for entry in manifest.of(FileRole.UNDECLARED)] == [b"local/code/junk"]


def test_edits_outlast_an_attempt_and_deletions_are_named(run):
    code = """
        if os.path.exists("c/step"):
            print(read("first"), read("c/latest"))
            write("second", "new"), os.utime("second", ns=(7, 7))
            write("same", "old"), write("large", "x" * 200), os.remove("gone")
            sys.exit()
        write("first"), os.symlink(os.path.abspath("c/step"), "c/latest"), write("c/step", "7")
        signal.pause()
    """
    run.start(code, dict.fromkeys(("first", "second", "same", "large", "gone"), b"old"))
    wait_until(lambda: "c/step" in run.files())
    run.move()
    run.end()
    assert run.log() == "x 7\n"
    manifest = run.manifest()
    assert [(entry.path[11:], entry.size) for entry in manifest.of(FileRole.UNDECLARED)] == [
        (b"first", 1),
        (b"large", 200),
        (b"second", 3),
    ]
    assert paths_in(manifest, FileRole.LEFT_CHANGED) == (b"local/code/gone",)


def test_a_file_that_replaces_an_uploaded_directory_is_stored_and_restored(run):
    code = """
        if os.path.exists("c/step"):
            sys.exit(print(read("result")))
        os.remove("result/old"), os.rmdir("result"), write("result"), write("c/step", "7")
        signal.pause()
    """
    run.start(code, {"result": None, "result/old": b"old"})
    wait_until(lambda: "c/step" in run.files())
    run.move()
    run.end()
    assert (run.log(), paths_in(run.manifest(), FileRole.UNDECLARED)) == ("x\n", (b"local/code/result",))


def test_an_edited_lock_is_stored(run):
    run.start('write("uv.lock"), write(".cache/features")', {"uv.lock": b"old", ".cache/features": b"old"})
    run.end()
    assert {entry.path[11:] for entry in run.manifest().of(FileRole.UNDECLARED)} == {b"uv.lock", b".cache/features"}


def test_an_attempt_that_only_edits_keeps_the_checkpoint(run):
    code = """
        if not os.path.exists("c/step"):
            write("c/step", "7"), signal.pause()
        write("notes")
    """
    run.start(code, {"notes": b"old"})
    wait_until(lambda: "c/step" in run.files())
    run.move()
    run.end()
    assert (run.files(), len(run.manifest().of(FileRole.UNDECLARED))) == ({"c/step": b"7"}, 1)


def test_edits_past_the_quota_do_not_cost_the_outputs(run):
    run.limit(100_000)
    run.start('write("data", "x" * 200_000), write("out/score")', {"data": b"old"}, outputs=["out"])
    run.end()
    assert (run.files(), paths_in(run.manifest(), FileRole.LEFT_CHANGED)) == (
        {"out/score": b"x"},
        (b"local/code/data",),
    )


def test_a_gangs_unchanged_uploads_are_those_that_no_rank_changed_and_reveal_no_other_upload(run):
    upload = {"out/a": b"a", "out/b": b"b", "out/c": b"c", "out/large": os.urandom(1 << 20), "private": b"code"}
    run.start('rank and (write("out/b"), os.remove("out/c"))', upload, outputs=["out"], **GANG)
    run.end()
    with run.remote() as remote:
        chunks = {entry.path[15:]: remote.get(entry.chunks) for entry in run.manifest().of(FileRole.UNCHANGED)}
    assert chunks == {b"a": b"abc", b"large": upload["out/large"]}


def test_an_installers_files_are_not_kept(run):
    run.start('write("build/lib/a.py"), write("uv.lock"), write("build/model.pt")', {"script": b""})
    run.end()
    assert [entry.path for entry in run.manifest().of(FileRole.UNDECLARED)] == [b"local/code/build/model.pt"]


def test_an_uploaded_file_is_not_the_runs_output(run):
    run.start("", {"model": b"old"}, outputs=["model"])
    assert "did not write its output model" in run.end("failed")


def test_a_task_without_its_upload_fails(run):
    run.start("", Orch=run_blocks.script())
    assert "no upload for this job" in run.end("failed")


def test_a_data_set_moves_to_the_next_run_unless_a_run_changed_it(run):
    report = "print(os.stat('data').st_ino, read('data')[0])\n"
    seen = []
    for run.name, more in (("a", ""), ("b", "open('data', 'r+').write('!'); os.utime('data', ns=(7, 7))"), ("c", "")):
        run.start(report + more, {"data": b"d" * (2 << 20)}, **PINNED)
        run.end()
        seen.append(run.log().split())
    assert seen[0] == seen[1] != seen[2]
    assert seen[2][1] == "d"


def test_a_log_and_steady_outputs_block_neither_a_generation_nor_the_store_after_a_kill(run):
    code = """
        if os.path.exists("c/cursor"):
            sys.exit(print(len(read("c/metrics.csv")) >= 20 <= len(os.listdir("out"))))
        log = open("c/metrics.csv", "ab", 0)
        for item in range(5000):
            log.write(b"x"), write(f"out/{item}", "")
            if item == 20:
                write("c/cursor")
            time.sleep(0.01)
    """
    run.start(code, outputs=["out"])
    wait_until(lambda: "c/cursor" in run.files())
    assert "Last Stored" in cli(run.world, "job", "status", "-namespace", run.namespace, "run")
    first = run.runner().folders.task("main")
    run.move()
    run.end()
    assert (run.log(), run.log("stderr")) == ("True\n", "")
    assert run.files()["c/metrics.csv"] == (first / "local/code/c/metrics.csv").read_bytes()


@pytest.mark.parametrize("is_in_place", [False, True])
def test_saves_that_are_replaced_faster_than_they_upload_are_stored_whole(run, monkeypatch, is_in_place):
    keep = Sender.keep

    def keep_after_the_next_save(sender, digests):
        saves = len(run.log())
        run.release(str(saves))
        wait_until(lambda: len(run.log()) > saves or not is_slow)
        return keep(sender, digests)

    is_slow = True
    monkeypatch.setattr(Sender, "keep", keep_after_the_next_save)
    code = f"""
        for step in range(1, 100):
            for name in ("c/model", "c/optimizer"):
                write(name if {is_in_place} else "draft", chr(step) * (2 << 20))
                {is_in_place} or os.rename("draft", name)
            print(end=".")
            wait(str(step))
    """
    run.start(code)
    wait_until(run.files)
    files = run.files()
    is_slow = False
    assert (len(files), len(set(b"".join(files.values())))) == (2, 1)


def test_half_written_saves_never_displace_the_good_generation(run):
    code = """
        print(os.listdir("c"))
        if not os.listdir("c"):
            write("c/checkpoint-1/model"), write("c/checkpoint-1/optimizer")
        wait("next")
        write("c/checkpoint-2/model")
        signal.pause()
    """
    run.start(code)
    wait_until(run.files)
    run.release("next")
    assert "overdue: c/checkpoint-2 lacks optimizer" in run.problem()
    run.move()
    wait_until(lambda: run.allocs()[0]["ClientStatus"] == "running")
    wait_until((run.runner().folders.task("main") / "local/code/c/checkpoint-2/model").exists)
    run.stop()
    assert run.log() == "['checkpoint-1']\n"
    assert "ended during a save" in run.log("stderr")
    assert "c/checkpoint-2/model" in run.files()
    run.world.collect("run", run.namespace)
    run.name = "resumed"
    resume(run.client, (run.namespace, run.name), "run")
    run.start("print(os.listdir('other'))", checkpoint="other")
    run.end()
    assert run.log() == "['checkpoint-1']\n"


@pytest.mark.parametrize("lost", [[b"2"], [b"1", b"2"]])
def test_an_attempt_never_starts_from_nothing_after_a_loss(run, lost):
    code = """
        if os.listdir("c"):
            sys.exit(print(read("c/step")))
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(write("c/step", "2")))
        write("c/step", "1")
        signal.pause()
    """
    job = run.job(code)
    job["TaskGroups"][0]["Tasks"][0]["KillSignal"] = "SIGTERM"
    run.world.submit(job)
    wait_until(run.files)
    run.stop()
    for content in lost:
        (chunk,) = run.world.parts.folder.glob(f"server*/**/*-{run.namespace}/*/{digest_of(content).hex()}*")
        chunk.unlink()
    run.world.submit(job)
    wait_until(lambda: len(run.allocs()) == 2)
    if len(lost) == 2:
        assert "lost" in run.end("failed")
    else:
        run.end()
        assert run.log() == "1\n"
        assert "uses the checkpoint before it" in run.log("stderr")


def test_a_finished_run_waits_for_room_visibly_and_across_an_agent_restart(run, receiver):  # noqa: F811
    run.limit(10_000)
    run.client.put("/v1/webhook/ops", {"URL": receiver.url}, namespace=run.namespace)
    run.start("print('ran'); write('model', 'w' * 50_000)", outputs=["model"], Orch={"Notify": ["ops:degraded"]})
    assert "max_stored_bytes" in run.problem()
    assert "max_stored_bytes" in run.log("stderr")
    wait_until(lambda: "failing store" in json.dumps(receiver.accepted))
    metrics = (
        b"".join(run.client.read("/v1/metrics", format="prometheus", node_id=run.allocs()[0]["NodeID"]))
        .decode()
        .splitlines()
    )
    assert any("store_failed" in line and run.namespace in line and float(line.split()[-1]) for line in metrics)
    run.restart_agent()
    run.limit(0)
    run.end()
    assert (run.log(), run.files()) == ("ran\n", {"model": b"w" * 50_000})
    assert run.log("stderr").endswith("are stored\n")


def test_a_stop_ends_the_wait_for_room(run):
    run.limit(10_000)
    run.start("write('model', 'w' * 50_000)", outputs=["model"])
    run.problem()
    run.stop()
    assert "`orch alloc fs` still reads the files" in run.log("stderr")


def test_a_task_with_the_baseline_of_release_0_3_is_adopted(run):
    run.start("write('c/old'); wait('next'); write('c/new')")
    wait_until(run.files)
    root = run.runner().folders.root

    def downgrade():
        (root / ".main.baseline").unlink()
        modified = (root / "main/local/code/c/old").stat().st_mtime
        (root / ".main.checkpoint.json").write_text(json.dumps([["bG9jYWwvY29kZS9jL29sZA==", 1, modified, "''"]]))

    run.restart_agent(downgrade)
    run.release("next")
    run.end()
    assert {entry.path[-3:]: entry.is_restored for entry in run.manifest().entries if entry.size} == {
        b"old": True,
        b"new": False,
    }


def test_a_gang_stores_no_shard_while_another_rank_is_saving(run):
    code = """
        if os.listdir("c"):
            sys.exit(print(read("c/0"), read("c/1")))
        write(f"c/{rank}", "first")
        wait("next")
        with open(f"c/{rank}", "w") as file:
            wait("never" if rank else "next")
            file.write("second")
        signal.pause()
    """
    run.start(code, **GANG)
    wait_until(lambda: len(run.files()) == 2)
    run.release("next")
    wait_until(lambda: "rank 1 is not ready" in run.log("stderr"))
    assert run.files() == {"c/0": b"first", "c/1": b"first"}
    run.move()
    run.end()
    assert run.log() == "first first\n"


def test_the_rank_that_created_a_file_beats_a_rank_that_rewrote_its_restored_copy(run):
    """Opening a SQLite file can rewrite that file."""
    code = """
        attempt = int(os.environ["ORCH_GANG_ATTEMPT"])
        if attempt == 3:
            sys.exit(print(read("c/0"), read("c/1")))
        if attempt == 2:
            write(f"c/{1 - rank}", "stale")
        write(f"c/{rank}", f"step-{attempt}"), write("c/same")
        signal.pause()
    """
    run.start(code, **GANG)
    for step in (b"step-1", b"step-2"):
        wait_until(lambda step=step: run.files() == {"c/0": step, "c/1": step, "c/same": b"x"})
        run.move()
    run.end()
    assert run.log() == "step-2 step-2\n"


def test_a_download_names_the_outputs_of_which_several_ranks_wrote_a_version(run, tmp_path):
    run.start('write("out/score", str(rank)), write("out/same"), write(f"out/{rank}")', outputs=["out"], **GANG)
    run.end("failed")
    warnings = []
    take(run.client, (run.namespace, run.name), Wanted(), tmp_path / "download", warnings.append)
    assert (tmp_path / "download/out/score").read_text() == "1"
    assert warnings == [
        "Warning: several nodes have written different versions of out/score; the download has only one"
    ]


def test_a_gang_keeps_storing_after_a_rank_has_exited_and_beside_a_group_without_run_data(run):
    code = """
        write(f"out/{rank}")
        for step in "abc" * rank:
            write("c/step", step), wait(step)
        write(f"out/end-{rank}")
    """
    job = run.job(code, outputs=["out"], group={"Count": 2}, Orch={"Gang": True})
    job["TaskGroups"].insert(0, batch("", "true")["TaskGroups"][0] | {"Name": "plain"})
    run.world.submit(job)
    for step in "abc":
        expected = {"out/0": b"x", "out/end-0": b"x", "out/1": b"x", "c/step": step.encode()}
        wait_until(lambda expected=expected: run.files() == expected)
        run.release(step)
    run.end()
    assert "out/end-1" in run.files()


def test_a_gang_whose_rank_stored_nothing_at_its_end_can_be_downloaded_but_resumes_from_one_moment(run):
    code = """
        write(f"c/{rank}", "first")
        wait("next")
        write(f"c/{rank}", "w" * 50_000 if rank else "second")
    """
    run.limit(20_000)
    run.start(code, **GANG)
    wait_until(lambda: len(run.files()) == 2)
    run.release("next")
    run.problem()
    wait_until(lambda: run.runner().is_finished)
    run.stop()
    assert run.files() == {"c/0": b"second", "c/1": b"first"}
    run.name = "resumed"
    resume(run.client, (run.namespace, run.name), "run")
    run.start("print(read('c/0'), read('c/1'))")
    run.end()
    assert run.log() == "first first\n"


def test_long_transfers_of_a_node_show_their_progress(run, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.transfers.PROGRESS_SECONDS", 0)
    run.start("write('model', 'w' * (9 << 20))", {"data": bytes(9 << 20)}, outputs=["model"])
    run.end()
    assert "Fetching the run's files: 8 of 9 MiB" in run.log("stderr")
    assert "Storing the checkpoint and outputs: 8 of 9 MiB" in run.log("stderr")


def test_a_node_names_unchanged_chunks_by_their_addresses_in_every_attempt(run, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    kept = []
    keep = Sender.keep
    monkeypatch.setattr(Sender, "keep", lambda sender, digests: kept.extend(digests) or keep(sender, digests))
    code = """
        if os.path.exists("c/log"):
            write("c/log", "third")
            sys.exit()
        for letter in "abcde":
            write(f"draft/{letter}", letter * 2**20)
        os.rename("draft", "c/model"), wait("log"), write("c/log", "second"), signal.pause()
    """
    shards = {f"c/model/{letter}": letter.encode() * 2**20 for letter in "abcde"}
    run.start(code, {"script": b""})
    wait_until(lambda: run.files() == shards)
    run.release("log")
    wait_until(lambda: run.files().get("c/log") == b"second")
    run.move()
    run.end()
    assert run.files() == {**shards, "c/log": b"third"}
    assert not set(map(digest_of, shards.values())).intersection(kept)


def test_the_last_generation_sends_a_chunk_again_whose_loss_nobody_has_noticed(run, world, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.folds.MIN_ROWS", 4)
    code = """
        for letter in "fghij":
            write(f"draft/{letter}", letter * 2**20)
        os.rename("draft", "c/model"), wait("log"), write("c/log", "second"), wait("end")
    """
    shards = {f"c/model/{letter}": letter.encode() * 2**20 for letter in "fghij"}
    run.start(code, {"script": b""})
    wait_until(lambda: run.files() == shards)
    run.release("log")
    wait_until(lambda: run.files().get("c/log") == b"second")
    (copy,) = Path(world.parts.server_dir(1)).glob(f"chunks/*/*/{digest_of(shards['c/model/f']).hex()}-*")
    copy.unlink()
    run.release("end")
    run.end()
    assert run.files() == {**shards, "c/log": b"second"}
