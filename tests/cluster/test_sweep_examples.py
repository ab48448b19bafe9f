"""The examples of sweeps, with real frameworks, on three hosts of `ray start` and `orch up`."""

import json
import os
import runpy
import shutil
import signal
import subprocess
import sys

import numpy
import pytest
from uv import find_uv_bin

import orch
from tests.support.group import three_servers
from tests.support.paths import ROOT
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]
TIMEOUT = 600


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    with three_servers(tmp_path_factory.mktemp("data")) as group:
        yield group


def test_a_notebook_sweeps_in_a_uv_project(group, tmp_path):
    from jupyter_client.kernelspec import KernelSpecManager
    from jupyter_client.manager import KernelManager

    project = shutil.copytree(ROOT / "examples/notebook_sweep", tmp_path / "project")
    sync = [find_uv_bin(), "sync", "--python", sys.executable]
    subprocess.run(sync, cwd=project, env={"UV_SYSTEM_CERTS": "1", **os.environ}, check=True, timeout=TIMEOUT)
    tools = "".join(f"import site; site.addsitedir({one!r})\n" for one in sys.path if one.endswith("site-packages"))
    (next(project.glob(".venv/lib/*/site-packages")) / "zz_orch_and_jupyter.pth").write_text(tools)
    command = [str(project / ".venv/bin/python"), "-m", "ipykernel_launcher", "-f", "{connection_file}"]
    (tmp_path / "kernels/project").mkdir(parents=True)
    (tmp_path / "kernels/project/kernel.json").write_text(json.dumps({"argv": command, "display_name": "project"}))
    specs = KernelSpecManager(kernel_dirs=[str(tmp_path / "kernels")])
    kernel, printed = KernelManager(kernel_name="project", kernel_spec_manager=specs), []
    environment = {**os.environ, "ORCH_ADDR": group.addresses[0], "IPYTHONDIR": str(tmp_path / "ipython")}
    kernel.start_kernel(cwd=project, env=environment)
    client = kernel.blocking_client()
    client.start_channels()

    def execute(source):
        def keep(message):
            printed.append(message["content"].get("text", ""))

        reply = client.execute_interactive(source, output_hook=keep, timeout=TIMEOUT)["content"]
        return "\n".join(reply.get("traceback", ()))

    try:
        client.wait_for_ready(TIMEOUT)
        for cell in json.loads((project / "sweep.ipynb").read_text())["cells"]:
            assert cell["cell_type"] != "code" or execute("".join(cell["source"])) == ""
        assert execute("def broken():\n    return 1 / 0  # a line of a cell") == ""
        assert "# a line of a cell" in execute("orch.function(broken).submit().result()")
    finally:
        client.stop_channels()
        kernel.shutdown_kernel(now=True)
    lines = "".join(printed).splitlines()
    assert sum(line.startswith("degree ") for line in lines) == 8
    assert "best degree: 3 - as here: True" in lines


def test_batch_inference_continues_across_a_leader_kill(group, tmp_path):
    example, texts = (
        ROOT / "examples/batch_inference.py",
        [f"Job {number} wrote its model. " * 8 for number in range(800)],
    )
    (tmp_path / "texts.txt").write_text("\n".join(texts))
    leader = wait_until(group.leader, "a leader", timeout=60)
    address = group.addresses[leader % 3]
    command = [sys.executable, example, "texts.txt", "embeddings.npy"]
    environment = {**os.environ, "ORCH_ADDR": address}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True) as program:
        try:
            run = orch.Cluster(orch.Client(address)).job(program.stdout.readline().strip())
            next(run.as_completed(TIMEOUT))
            pid = group.pid(group.leader())
            assert run.progress().waiting > 0
            os.kill(pid, signal.SIGKILL)
            assert program.wait(TIMEOUT) == 0
        finally:
            program.kill()
    run.wait("complete", TIMEOUT)
    assert 1 <= sum(line.startswith("loading") for line in run.logs()) <= len(run.allocations()) == 2
    embeddings, sample = numpy.load(tmp_path / "embeddings.npy"), slice(None, None, 53)
    assert embeddings.shape == (800, 384)
    assert numpy.allclose(embeddings[sample], runpy.run_path(str(example))["embed"](texts[sample]), atol=1e-4)
