"""Files go into a run and come back as if the run had been local; a later run continues from a checkpoint."""

import os
import random
import shutil
import subprocess
import sys

import pytest

import orch
from orch.common.run_data.remote import Remote
from orch.core.run_data.chunks import digest_of
from orch.sdk.jobs.stored_files import Wanted, take
from tests.support.marks import needs_isolation
from tests.support.projects import cli, write
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cache")]
TIMEOUT = 60
OPERATIONS = """
    import contextlib, os, pathlib, random, shutil, sys

    generator = random.Random(sys.argv[1])

    def content():
        return generator.randbytes(generator.choices([0, 7, 3000, 1_100_000], [5, 30, 10, 1])[0])

    def append(path, _):
        with path.open("ab") as file:
            file.write(content())

    def overwrite_in_secret(path, _):
        before = path.stat()
        path.write_bytes(generator.randbytes(before.st_size))
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    operations = [
        *[lambda path, _: path.write_bytes(content())] * 3,
        *[lambda path, _: path.mkdir(parents=True)] * 2,
        append,
        overwrite_in_secret,
        lambda path, _: path.unlink(),
        lambda path, _: shutil.rmtree(path),
        lambda path, other: path.rename(other),
        lambda path, other: shutil.copy2(path, other),
        lambda path, _: path.is_file() and path.chmod(path.stat().st_mode ^ 0o111),
    ]
    if sys.argv[2:]:
        operations += [lambda path, other: path.symlink_to(other.name), lambda path, other: os.link(path, other)]
    for case in range(40):
        top = pathlib.Path("out", str(case))
        if not sys.argv[2:]:
            top.mkdir(parents=True)
        for _ in range(20):
            paths = [top.joinpath(*generator.choices(["a", "b", "ü c"], k=generator.randint(1, 2))) for _ in "12"]
            with contextlib.suppress(OSError):
                generator.choice(operations)(*paths)
        if not sys.argv[2:] and (top / "a").exists() and not (top / "b").exists():
            (top / "b").symlink_to("a")
"""


def state_of(root):
    def state(path):
        if path.is_symlink():
            return path.readlink()
        return "directory" if path.is_dir() else (hash(path.read_bytes()), path.stat().st_mode & 0o100)

    return {str(path.relative_to(root)): state(path) for path in root.rglob("*")}


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(1, 10))])
def test_the_directory_after_orch_run_equals_that_after_a_local_run(running, tmp_path, seed):
    local = tmp_path / "local"
    write(local, {"change.py": OPERATIONS})
    subprocess.run([sys.executable, "change.py", f"before {seed}"], cwd=local, check=True)
    remote = shutil.copytree(local, tmp_path / "remote", symlinks=True)
    subprocess.run([sys.executable, "change.py", str(seed), "links"], cwd=local, check=True)
    assert state_of(remote) != state_of(local)
    done = cli(running, remote, "run", "-output", "out", "change.py", str(seed), "links")
    assert done.returncode == 0, done.stderr
    assert "never saw" not in done.stderr
    shutil.rmtree(remote / ".orch-kept")
    assert state_of(remote) == state_of(local), done.stderr


def test_runs_that_share_an_output_directory_do_not_undo_each_other(start, tmp_path):
    write(tmp_path, {"out/a": "old", "out/b": "old"})
    runs = {name: start(f"open('out/{name}', 'w').write('new')", outputs=["out"]) for name in "ab"}
    for name, run in runs.items():
        assert run.download(tmp_path, timeout=TIMEOUT) == [tmp_path / "out" / name]
    assert [path.read_text() for path in (tmp_path / "out").iterdir()] == ["new", "new"]


def test_included_unseen_and_left_files(running, tmp_path):
    code = """
        import os
        print(os.stat("data/set").st_mtime, oct(os.stat("data/set").st_mode), os.path.exists("notes"))
        open("study.db", "w").write("one trial")
        open("model.pt", "w").close()
    """
    write(tmp_path, {"m.py": code, ".gitignore": "data\n*.db\n", "data/set": "", "notes": "", "study.db": "ten trials"})
    os.utime(tmp_path / "data/set", (0, 1234.5))
    (tmp_path / "data/set").chmod(0o750)
    done = cli(running, tmp_path, "run", "-include", "data", "-exclude", "notes", "-output", "study.db", "m.py")
    assert (done.returncode, done.stdout) == (0, "1234.5 0o100750 False\n"), done.stderr
    assert [path.read_text() for path in tmp_path.glob(".orch-kept/*/study.db")] == ["ten trials"]
    assert "no -output names them: model.pt\nTo download the new files: " in done.stderr
    assert "The run wrote model.pt, study.db\n" in cli(running, tmp_path, "run", "-include", "data", "m.py").stderr


@pytest.mark.parametrize(("flags", "ending"), [([], "exit(3)"), (["-time-limit=5s"], "time.sleep(600)")])
def test_a_run_resumes_as_the_hint_says_and_its_checkpoint_is_downloaded(running, start, tmp_path, flags, ending):
    write(tmp_path, {"first.py": f"import time; open('ckpt/step', 'w').write('58'); {ending}"})
    write(tmp_path, {"fixed.py": "print(open('ckpt/step').read())"})
    first = cli(running, tmp_path, "run", "-checkpoint", "ckpt", *flags, "first.py")
    assert first.returncode != 0
    job_id = first.stderr.splitlines()[-1].split("`-resume ")[1].partition("`")[0]
    second = cli(running, tmp_path, "run", "-resume", job_id, "fixed.py")
    assert (second.returncode, second.stdout) == (0, "58\n"), second.stderr
    earlier = running.cluster.job(job_id)
    moved = start("print(open('other/step').read())", resume=earlier, checkpoint="other")
    assert list(moved.logs(follow=True)) == ["58"]
    assert cli(running, tmp_path, "job", "outputs", "-checkpoint", "-list", job_id).stdout.split() == ["2", "ckpt/step"]
    assert [path.read_text() for path in earlier.download(tmp_path, checkpoint=True)] == ["58"]


def test_a_shell_takes_the_same_flags(running, start, tmp_path):
    earlier = start("open('ckpt/step', 'w')", checkpoint="ckpt").wait("complete", TIMEOUT)
    write(tmp_path, {".gitignore": "data", "data": ""})
    words = ["shell", "-resume", earlier.id, "-include", "data", "-exclude", "main.py"]
    done = cli(running, tmp_path, *words, stdin="echo * ckpt/*\n")
    assert done.stdout == "ckpt data ckpt/step\n", done.stderr


def test_outputs_of_a_running_task_are_marked(running, start, tmp_path):
    run = start("import time; open('metrics', 'w').write('epoch 1'); time.sleep(600)", outputs=["metrics"])
    wait_until(
        lambda: take(run.client, ("default", run.id), Wanted(), None).tree.files(), "a generation", timeout=2 * TIMEOUT
    )
    assert "these files are not final" in cli(running, tmp_path, "job", "outputs", run.id).stderr
    run.stop()


def test_python_has_include_and_exclude(start, tmp_path):
    write(tmp_path, {".gitignore": "data", "data/set": "", "notes": ""})
    code = "import os; print(os.path.exists('data/set'), os.path.exists('notes'))"
    job = start(code, include=["data"], exclude=["notes"])
    assert list(job.wait("complete", TIMEOUT).logs()) == ["True False"]


def test_a_run_that_would_resume_from_nothing_is_rejected(start):
    with pytest.raises(orch.NotFound, match="has no such job"):
        start("pass", resume="absent")
    with pytest.raises(orch.NotFound, match="has no stored checkpoint"):
        start("pass", resume=start("pass").wait("complete", TIMEOUT))


@needs_isolation
def test_outputs_of_other_work_are_left_out(running, tmp_path):
    def submit(text, count):
        code = f"import os; os.chdir('/local'); os.mkdir('out'); open('out/{text}${{NOMAD_ALLOC_INDEX}}', 'w')"
        task = orch.Task("t", orch.Driver("python", args=["-c", code]), cpu=100, orch={"outputs": ["local/out"]})
        job = running.cluster.submit(orch.Job("parts", orch.Group("g", task, count=count), type="batch"))
        return job.wait("complete", TIMEOUT)

    submit("old", 3)
    job = submit("new", 2)
    job.stop()
    assert sorted(path.name for path in job.download(tmp_path)) == ["new0", "new1"]


def test_lost_outputs_are_reported_as_lost(running, start, tmp_path):
    content = random.Random(5).randbytes(2 << 20)
    code = "import random; open('model', 'wb').write(random.Random(5).randbytes(2 << 20))"
    run = start(code, outputs=["model"]).wait("complete", TIMEOUT)
    pattern = f"server-*/**/{digest_of(content).hex()}-*"
    wait_until(lambda: len(list(running.directory.glob(pattern))) == 3, "a copy on each server")
    for path in running.directory.glob(pattern):
        path.unlink()
    with pytest.raises(orch.OrchError, match="the stored data is lost"):
        run.download(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["main.py"]


def test_a_rejected_run_leaves_no_secret(running, start):
    with pytest.raises(orch.OrchError, match="gpu-pol"):
        start("pass", secrets={"KEY": "value"}, node_pool="gpu-pol")
    assert running.cluster.client.get("/v1/vars").data == []


def test_only_new_content_must_fit_and_an_upload_that_cannot_fit_is_not_sent(running, start, tmp_path, monkeypatch):
    running.cluster.client.put("/v1/namespace", {"Name": "tight", "Policy": {"MaxStoredBytes": 70 << 20}})
    (tmp_path / "data").write_bytes(os.urandom(36 << 20))
    for _ in range(2):
        start("pass", namespace="tight", memory="1TiB")
    (tmp_path / "more").write_bytes(os.urandom(48 << 20))
    sent = []
    monkeypatch.setattr(Remote, "put", lambda _, digest, content: sent.append(digest))
    with pytest.raises(orch.BadRequest, match=r"max_stored_bytes.*largest: more, data"):
        start("pass", namespace="tight")
    assert sent == []
