"""Scripts and commands with packages, secrets, volumes and outputs, on two nodes."""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from uv import find_uv_bin

import orch
from orch.model.errors import Forbidden, NotFound
from tests.sdk.batch_jobs import ONCE
from tests.sdk.run_logs import TIMEOUT, lines
from tests.support.manual.examples import example
from tests.support.marks import needs_isolation
from tests.support.projects import cli, package, wheel, write
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
OFFLINE = {"UV_NO_INDEX": "1", "UV_OFFLINE": "1"}


@pytest.fixture(scope="module")
def running(two_nodes):
    return two_nodes


def pinned(running):
    """Settings that put each run on the same node."""
    return {"constraint": [orch.Constraint("${node.unique.id}", "=", running.local.nodes["n1"].client.node_id)]}


@needs_isolation
def test_a_script_has_a_home_its_python_its_threads_and_a_lasting_model_cache(running, start):
    code = """
        import os, pathlib, subprocess, sys
        model = pathlib.Path.home() / ".cache/huggingface/model"
        print(model.exists(), os.environ["OMP_NUM_THREADS"], os.environ["MKL_NUM_THREADS"])
        model.parent.mkdir(exist_ok=True)
        model.touch()
        print(subprocess.getoutput("python -c 'import sys; print(sys.prefix)'") == sys.prefix)
    """
    assert lines(start(code, **pinned(running))) == ["False 1 1", "True"]
    assert lines(start(code, cpu=4100, **pinned(running))) == ["True 3 3", "True"]


@needs_isolation
def test_a_run_mounts_the_volume_of_the_manual(running, start, tmp_path):
    specification = example("storage.md", 'plugin_id = "mkdir"')
    write(tmp_path, {"data.hcl": specification.replace('"data"', '"manual"')})
    created = cli(running, tmp_path, "volume", "create", "data.hcl")
    assert created.returncode == 0, created.stderr
    start("open('/data/file', 'w').write('kept')", volumes=["manual:/data"]).wait("complete", TIMEOUT)
    code = "import os; print(open('/data/file').read(), os.access('/data', os.W_OK))"
    assert lines(start(code, volumes=["manual:/data:ro"])) == ["kept False"]


@needs_isolation
def test_a_login_does_not_reach_the_next_run(running, start):
    code = """
        import os, pathlib
        cache = pathlib.Path.home() / ".cache/huggingface"
        files = [pathlib.Path(os.environ["HF_TOKEN_PATH"]), cache / "token", cache / "stored_tokens"]
        print(any(file.exists() for file in files))
        cache.mkdir(exist_ok=True)
        files[2].unlink(missing_ok=True)  # leaves a regular file in the cache
        for file in files:
            file.write_text("hf_secret")
    """
    for _ in range(2):
        assert lines(start(code, **pinned(running))) == ["False"]


def test_an_edited_package_and_another_index_are_installed_again(running, start, tmp_path):
    code = "import lib1, os, tiny; print(lib1.V, tiny.V, os.environ['TINY_PTH'])"
    write(tmp_path, {"req.txt": "tiny  # from the index\r\n", ".gitignore": "*.whl\n*.txt\nindex*\n"})
    for version, index, installs in ((1, "a", True), (1, "a", False), (2, "a", True), (2, "b", True)):
        package(tmp_path / "libs/lib1", "lib1", f"V = {version}")
        if not (tmp_path / f"index-{index}").exists():
            wheel(tmp_path / f"index-{index}", f"V = {index!r}")
        env = {**OFFLINE, "UV_FIND_LINKS": f"index-{index}"}
        job = start(code, pip=["libs/lib1"], requirements="req.txt", env=env, **pinned(running))
        assert lines(job) == [f"{version} {index} ran"]
        assert any(line.startswith("installing") for line in job.logs(stderr=True)) == installs


@pytest.mark.extended
def test_a_command_runs_in_a_locked_project_with_the_src_layout(running, tmp_path, monkeypatch):
    monkeypatch.setenv("UV_PYTHON", sys.executable)  # otherwise uv checks the lock for the host's default Python
    wheel(tmp_path / "wheels", "V = 'locked'")
    write(tmp_path, {"uv.toml": 'no-index = true\nfind-links = ["wheels"]\n', "m.py": "import own; print(own.V)"})
    for version in (1, 2):
        package(tmp_path, "own", f"import tiny; V = tiny.V, {version}", ["tiny"])
        subprocess.run([find_uv_bin(), "lock", "-q", "--python", sys.executable], cwd=tmp_path, check=True)
        done = cli(running, tmp_path, "run", "-memory=300MiB", "-project", ".", "--", "tinyrun", "m.py")
        assert (done.returncode, done.stdout) == (0, f"('locked', {version})\n"), done.stderr
    package(tmp_path, "own", "")
    stale = cli(running, tmp_path, "run", "-project", ".", "m.py")
    assert "uv.lock does not match pyproject.toml: run `uv lock`" in stale.stderr


def test_a_secret_reaches_the_script_but_not_the_job_and_ends_with_the_job(running, start, monkeypatch):
    value = 'hf_"a\nb ${HOME} {{x}}'
    monkeypatch.setenv("HF_TOKEN", value)
    job = start("import os; print(os.environ['HF_TOKEN'].encode().hex())", secrets=["HF_TOKEN"])
    assert lines(job) == [value.encode().hex()]
    assert "hf_" not in json.dumps([job.describe(), job.allocations()])
    job.stop(purge=True)
    with pytest.raises(NotFound):
        running.cluster.client.get(f"/v1/var/nomad/jobs/{job.id}")


@pytest.mark.parametrize("flags", [[], ["-array=0-0"]])
def test_a_secret_as_an_argument_reaches_the_program_but_is_not_stored(running, tmp_path, monkeypatch, flags):
    monkeypatch.setenv("KEY", "made-up-123")
    write(tmp_path, {"show.py": "import sys; print(sys.argv[1][::-1], open('../plan.json').read())"})
    done = cli(
        running, tmp_path, "run", "-detach", *flags, "-memory=200MiB", "-secret=KEY", "show.py", "--key=made-up-123"
    )
    job = running.cluster.job(done.stdout.strip())
    output = "".join(lines(job))
    summary = json.dumps(running.cluster.client.get("/v1/runs/summary", job=job.id).data)
    assert "321-pu-edam=yek--" in output and "--key=<KEY>" in summary
    assert "made-up" not in output + summary + json.dumps([job.describe(), job.allocations()])


@pytest.mark.parametrize("flags", [[], ["-array=0-0"], ["-nodes=1"]])
def test_an_env_file_reaches_the_program_with_the_runs_own_home_and_path(running, tmp_path, flags):
    tool = '#!/bin/sh\necho "$KEY|$URL|${DATA#"$HOME"}|${OUT#"$(pwd)"}|$ID|${PATH%%:*}"\n'
    text = "KEY=made-up-123\nDATA=${HOME}/data\nOUT=${PWD}/out\nID=${NOMAD_TASK_NAME}\nBRACES=$${UNSET}{ID}\n"
    write(tmp_path, {"bin/tool": tool, "vars": text})
    (tmp_path / "bin/tool").chmod(0o755)
    flags = [*flags, "-memory=200MiB", "-env-file=vars", "-env=PATH=./bin:${PATH}", "-env=URL=db/${BRACES}"]
    done = cli(running, tmp_path, "run", "-detach", *flags, "sh", "-c", "tool")
    job = running.cluster.job(done.stdout.strip())
    assert any(line.endswith("made-up-123|db/${ID}|/data|/out|main|./bin") for line in lines(job))
    assert "made-up" not in json.dumps([job.describe(), job.allocations()])


@needs_isolation
def test_orch_run_mounts_a_volume_and_returns_outputs_that_outlive_the_node(running, tmp_path, volume):
    (volume / "input").write_text("from the volume")
    code = """
        import os, shutil, sys
        os.makedirs("out/deep")
        shutil.copy("/data/input", "out/deep/copy")
        open("out/large", "wb").write(bytes(range(256)) * 40_000)
        os.symlink("deep/copy", "out/link"), os.symlink("/etc/passwd", "out/escape")
        open("score.txt", "w").write(repr((sys.argv[1:], os.access("/data", os.W_OK))))
    """
    write(tmp_path, {"train.py": code})
    flags = ["-memory=200MiB", "-volume", "data:/data:ro", "-output", "out/", "-output=score.txt"]
    done = cli(running, tmp_path, "run", *flags, "--", "train.py", "--output", "x", "-nodes", "3")
    assert done.returncode == 0, done.stderr
    assert "out/escape links to /etc/passwd" in done.stderr
    assert (tmp_path / "score.txt").read_text() == "(['--output', 'x', '-nodes', '3'], False)"
    job = running.cluster.job(done.stderr.split("Running as job ")[1].split()[0])
    running.cluster.client.put(f"/v1/client/allocation/{job.allocations()[0]['ID']}/gc", {})
    assert cli(running, tmp_path, "job", "outputs", "-o", "later", job.id).returncode == 0
    assert len(job.download(tmp_path / "sdk")) == 4
    for directory in (tmp_path, tmp_path / "later", tmp_path / "sdk"):
        assert (directory / "out/link").read_text() == "from the volume"
        assert (directory / "out/large").read_bytes() == bytes(range(256)) * 40_000
        assert not os.path.lexists(directory / "out/escape")


def test_a_missing_output_fails_the_run(start):
    with pytest.raises(orch.OrchError, match=r"did not write its output out/model\.pt"):
        start("pass", outputs=["out/model.pt"]).wait("complete", TIMEOUT)


@pytest.mark.parametrize("afterwards", ["pass", "time.sleep(600)"])
@needs_isolation
def test_the_oom_kill_of_a_child_process_is_reported(start, afterwards):
    job = start(f"""
        import subprocess, sys, time
        subprocess.run([sys.executable, "-c", "held = b'x' * (1 << 30)"])
        {afterwards}
    """)
    try:
        assert any("the OOM killer ended a process" in line for line in job.logs(stderr=True, follow=True))
    finally:
        job.stop()


@pytest.mark.parametrize(("name", "code"), [("SIGKILL", 137), ("SIGABRT", 134), ("SIGTERM", 143)])
def test_a_signal_ends_a_script_as_it_does_in_a_shell(running, tmp_path, name, code):
    write(tmp_path, {"m.py": f"import os, signal; os.kill(os.getpid(), signal.{name}); print('survived')"})
    done = cli(running, tmp_path, "run", "m.py")
    assert (done.returncode, done.stdout) == (code, "")


@needs_isolation
def test_orch_run_says_what_to_do_after_an_oom_kill(running, tmp_path):
    write(tmp_path, {"m.py": "import sys; print(sys.argv[1:]); data = b'x' * (400 << 20)"})
    done = cli(running, tmp_path, "run", "-memory", "128MiB", "m.py", "--lr", "1")
    assert done.stdout == "['--lr', '1']\n"
    assert "more than its 128MiB memory: raise -memory" in done.stderr


def test_following_yields_each_state_of_a_progress_bar(start):
    job = start("import signal; print('a\\r\\n\\r10%\\r20%\\r30%', end=''); signal.pause()")
    shown = job.logs(follow=True)
    assert [next(shown) for _ in range(3)] == ["a\r", "10%", "20%"]
    job.stop()


@needs_isolation
def test_a_job_file_has_the_same_settings(running, tmp_path):
    wheel(tmp_path, "V = 7")
    encoded = (tmp_path / "tiny-1.0-py3-none-any.whl").read_bytes().hex()
    prepare = f"open('/alloc/tiny-1.0-py3-none-any.whl', 'wb').write(bytes.fromhex('{encoded}'))"
    write(tmp_path, {"job.hcl": f"""
        job "file" {{
          type = "batch"
          orch {{ nodes = 2 }}
          group "g" {{
            task "prepare" {{
              driver = "python"
              lifecycle {{ hook = "prestart" }}
              config {{ args = ["-c", "{prepare}"] }}
            }}
            task "t" {{
              driver = "python"
              config {{
                pip  = ["/alloc/tiny-1.0-py3-none-any.whl"]
                args = ["-c", "import os, tiny; open('/local/rank' + os.environ['RANK'], 'w').write(str(tiny.V))"]
              }}
              orch {{ outputs = ["local/rank0"] }}
            }}
          }}
        }}
    """})  # fmt: skip
    job = running.cluster.submit(tmp_path / "job.hcl").wait("complete", TIMEOUT)
    assert [(path.name, path.read_text()) for path in job.download(tmp_path / "got")] == [("rank0", "7")]
    assert len({one["NodeID"] for one in job.allocations()}) == 2
    assert json.loads(cli(running, tmp_path, "job", "run", "-output", "job.hcl").stdout)["Job"]["Orch"]["Nodes"] == 2


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"requirements": "absent.txt"}, "there is no requirements file .*absent.txt"),
        ({"pip": ["-r absent.txt"]}, "there is no requirements file"),
        ({"pip": ["libs/absent"]}, "libs/absent, which does not exist"),
        ({"pip": ["../other"]}, "outside the working directory"),
        ({"project": "."}, "has no pyproject.toml"),
        ({"secrets": ["NOT_SET_HERE"]}, "NOT_SET_HERE is not set here"),
        ({"secrets": ["TOKEN=value"]}, "export TOKEN, and pass only the name$"),
        ({"volumes": ["dtaa:/data"]}, 'no node has a host volume "dtaa".*Did you mean "data"'),
        ({"volumes": ["/home/me:/data"]}, "a volume is NAME:/PATH"),
        ({"volumes": ["./tools:/data"]}, "not a local path"),
        ({"outputs": ["../out"]}, "outside the working directory"),
        ({"outputs": "out"}, r'write outputs=\["out/"\]'),
        ({"nodes": 0}, "nodes is a whole number from 1"),
        ({"gang": True}, "nodes=N runs a gang"),
    ],
)
def test_bad_settings_are_rejected_before_anything_is_queued(running, start, settings, error):
    before = len(running.cluster.jobs())
    with pytest.raises((orch.OrchError, TypeError), match=error):
        start("pass", **settings)
    assert len(running.cluster.jobs()) == before


def test_only_a_jobs_own_tasks_read_its_private_blobs_and_only_nodes_write_its_archives(running, start):
    job = start("""
        import sys
        sys.path[:0] = ["../lib"]
        from orch_task import node_api
        node_api.put("private-x", b"1")
        node_api.put("checkpoint-00000000-1-0-1", b"{}")
    """)
    with pytest.raises(orch.OrchError, match="reserved for the nodes"):
        lines(job)
    client = running.cluster.client
    client.put("/v1/acl/policy/reader", {"Name": "reader", "Rules": 'namespace "default" { policy = "write" }'})
    token = client.put("/v1/acl/token", {"Type": "client", "Policies": ["reader"]}).data["SecretID"]
    wait_until(lambda: running.follower.state().acl_token_by_secret(token), "the token")
    reader = orch.Client(running.address, token=token)
    assert "private-x" in reader.get("/v1/blobs", job=job.id).data
    with pytest.raises(Forbidden):
        b"".join(reader.read("/v1/blob/private-x", job=job.id))


@needs_isolation
def test_a_function_has_the_same_settings_and_returns_the_value_of_rank_0(running, tmp_path, volume):
    @orch.function(cluster=running.cluster, cpu=100, memory=200, nodes=2, volumes=["data:/data"], outputs=["out"])
    def member():
        Path("/data", os.environ["RANK"]).write_text(os.environ["KEY"])
        Path("out").mkdir()
        Path("out", os.environ["RANK"]).touch()
        return os.environ["RANK"], os.environ["WORLD_SIZE"]

    run = member.options(secrets={"KEY": "secret"}).submit()
    assert run.result(TIMEOUT) == ("0", "2")
    assert sorted(path.name for path in run.download(tmp_path, timeout=TIMEOUT)) == ["0", "1"]
    assert (volume / "1").read_text() == "secret"


@pytest.mark.extended
def test_a_private_ray_has_what_was_allocated_and_leaves_no_process(running, start):
    code = """
        import os, ray
        ray.init(namespace="test")
        total = ray.cluster_resources()
        print(len(ray.nodes()), total["CPU"], (total["memory"] + total["object_store_memory"]) / 2**20)
        print(ray.get(ray.remote(lambda: os.environ.get("RANK")).remote()), len(os.environ["RAY_AUTH_TOKEN"]))
        import socket, ssl
        for node in ray.nodes():
            address = node["NodeManagerAddress"], node["NodeManagerPort"]
            context = ssl.create_default_context(cafile=os.environ["RAY_TLS_CA_CERT"])
            context.set_alpn_protocols(["h2"])
            context.wrap_socket(socket.create_connection(address), server_hostname=address[0]).close()
            here = ray.util.scheduling_strategies.NodeAffinitySchedulingStrategy(node["NodeID"], soft=False)
            large = ray.remote(lambda: bytes(1 << 20)).options(scheduling_strategy=here).remote()
            assert len(ray.get(large)) == 1 << 20
        ray.remote(type("Left", (), {})).options(name="left", lifetime="detached").remote()
    """
    job = start(code, ray=True, nodes=2, memory=2000)
    assert list(job.wait("complete", 300).logs()) == ["2 2.0 4000.0", "None 64"]
    groups = ""
    for pid in psutil.pids():
        with contextlib.suppress(OSError):
            groups += Path(f"/proc/{pid}/cgroup").read_text()
    assert not [alloc["ID"] for alloc in job.allocations() if alloc["ID"] in groups]


@needs_isolation
def test_the_python_driver_installs_requirements_and_projects_and_starts_ray(running, tmp_path):
    package(tmp_path, "own", "V = 'project'")
    write(tmp_path, {"req.txt": "/local/project\n"})
    files = [
        orch.Template(path.read_text(), f"local/project/{path.relative_to(tmp_path)}") for path in tmp_path.rglob("*.*")
    ]
    programs = {
        "requirements": ({"requirements": "/local/project/req.txt"}, "import own, numpy; print(own.V)"),
        "project": ({"project": "/local/project"}, "import own; print(own.V)"),
        "ray": ({"ray": True}, "import ray; ray.init(); print(ray.cluster_resources()['CPU'])"),
    }
    tasks = [
        orch.Task(
            name,
            orch.Driver("python", args=["-c", code], **config),
            cpu=100,
            memory=1500 if name == "ray" else 200,
            template=files,
            identity={"env": True},
        )
        for name, (config, code) in programs.items()
    ]
    job = running.cluster.submit(orch.Job("keys", orch.Group("g", *tasks, **ONCE), type="batch", nodes=1))
    job.wait("complete", 300)
    assert [list(job.logs(name)) for name in programs] == [["project"], ["project"], ["1.0"]]


@pytest.mark.extended
def test_a_private_ray_names_a_missing_ray_and_both_of_two_versions(start, tmp_path):
    write(tmp_path, {"rank1/ray-0.1.dist-info/METADATA": "Metadata-Version: 2.1\nName: ray\nVersion: 0.1\n"})
    job = start("pass", ray=True, nodes=2, memory=2000, env={"PYTHONPATH": "rank${NOMAD_ALLOC_INDEX}"})
    with pytest.raises(orch.OrchError, match=r"rank 1 has Ray 0\.1 on 3\..*, but rank 0 has Ray 2\."):
        job.wait("complete", 300)
    package(tmp_path, "own", "")
    with pytest.raises(orch.OrchError, match="-ray needs Ray in the task's Python"):
        start("pass", ray=True, project=".").wait("complete", TIMEOUT)
