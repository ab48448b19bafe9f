"""Real programs give their local results with a member's token, under `ray start` and `orch up -secure`.

orch shares its Python with the packages of an ML platform, among them uvloop, which Ray prefers as its event loop.
"""

import json
import re
from importlib.util import find_spec

import pytest

from tests.support.fresh_hosts import fresh_hosts
from tests.support.manual.examples import example
from tests.support.packages import make_wheel
from tests.support.programs import program
from tests.support.projects import write

pytestmark = [pytest.mark.slow, pytest.mark.extended]

PACKAGES = ("uvloop", "uvicorn", "torch", "jax", "lightning", "jupyter_server")
NEIGHBOURS = """
    import asyncio

    import jax, ray.serve, torch, uvloop

    async def loop_name():
        return type(asyncio.get_running_loop()).__module__

    print(asyncio.run(loop_name()), uvloop.run(loop_name()), torch.arange(5).sum(), jax.numpy.arange(6).sum())
"""
SWEEP = """
    import os, pathlib

    import lightning, torch

    rate = os.environ["ORCH_ARRAY_LINE"]

    class Line(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(1, 1)

        def training_step(self, batch):
            return (self.layer(batch) - 3 * batch).square().mean()

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), lr=float(rate))

    lightning.seed_everything(1)
    model = Line()
    saves = lightning.pytorch.callbacks.ModelCheckpoint("saves", save_last=True)
    trainer = lightning.Trainer(max_epochs=3, accelerator="cpu", callbacks=[saves], logger=False)
    trainer.fit(model, torch.utils.data.DataLoader(torch.linspace(0, 1, 16)[:, None], 4), ckpt_path="last")
    os.makedirs("out", exist_ok=True)
    pathlib.Path("out", rate).write_text(repr(model.layer.weight.item()))
"""
POETRY = """
    [project]
    name = "study"
    version = "1"
    requires-python = ">=3.11"
    dependencies = ["own", "shared", "kernels"]

    [tool.poetry]
    package-mode = false
    source = [
        {name = "main", url = "INDEX/main"},
        {name = "cpu", url = "INDEX/cpu", priority = "explicit"},
    ]

    [tool.poetry.dependencies]
    own = {path = "vendor/own-1.0-py3-none-any.whl"}
    kernels = {source = "cpu"}
"""
EDITOR = """
import json, re, signal, subprocess, sys

signal.signal(signal.SIGINT, signal.default_int_handler)
server = ["python", "-m", "jupyter_server", "--port=8888", "--allow-root", "--IdentityProvider.token=test", "-y"]
process = subprocess.Popen([*sys.argv[1:], *server], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
seen = "" if sys.argv[1:] else "Forwarding 127.0.0.1:8888 "
for line in process.stdout:
    print(line, end="")
    seen += line
    if "is running at" in seen and (address := re.search("Forwarding ([0-9.:]+)", seen)):
        break
cell = {"id": "first", "cell_type": "markdown", "metadata": {}, "source": "a day of work"}
content = {"cells": [cell], "metadata": {}, "nbformat": 4, "nbformat_minor": 5}
body = json.dumps({"type": "notebook", "content": content})
url = f"http://{address[1]}/api/contents/study.ipynb"
curl = ["curl", "--silent", "--fail", "--retry", "8", "--retry-all-errors"]  # Jupyter logs before it listens
subprocess.run([*curl, "-X", "PUT", "-H", "Authorization: token test", "--json", body, url], check=True)
process.send_signal(signal.SIGINT)
print(process.stdout.read())
"""
"""Starts Jupyter behind the given command, saves a notebook as the browser does, and presses Ctrl-C."""


@pytest.fixture(scope="module")
def hosts():
    if missing := [name for name in PACKAGES if not find_spec(name)]:
        pytest.skip(f"{missing} are not installed: run scripts/setup.sh --lane programs")
    with fresh_hosts("a", "laptop") as hosts:
        hosts.add_all_packages("a")
        for marker in ("ray start", "team create vision"):
            for line in example("teams.md", marker).splitlines():
                hosts.run(*line.split("$ ", 1))
        hosts.run("laptop", "pip install orch-*.whl && orch context add invite.orch")
        hosts.run("laptop", "export JAX_PLATFORMS=cpu")
        yield hosts
        hosts.run("a", "orch down -stop-tasks")


def project(hosts, name, files):
    directory = hosts.root / "laptop/home" / name
    write(directory, files)
    return directory


def test_a_run_works_beside_serve_uvloop_torch_and_jax(hosts):
    top = project(hosts, "neighbours", {"main.py": NEIGHBOURS})
    hosts.run("laptop", f"cd {top}; python main.py > ../local.txt")
    hosts.run("laptop", f"cd {top}; orch run -memory 3GiB -env JAX_PLATFORMS=cpu main.py > ../remote.txt")
    local = (top.parent / "local.txt").read_text()
    assert local.endswith("uvloop tensor(10) 15\n")
    assert (top.parent / "remote.txt").read_text() == local


def test_a_lightning_sweep_on_one_worker_gives_each_rate_its_own_model(hosts):
    rates = ("0.01", "0.3")
    files = {"train.py": SWEEP, "rates.txt": "\n".join(rates)}
    alone = {}
    for rate in rates:
        top = project(hosts, f"alone-{rate}", files)
        hosts.run("laptop", f"cd {top}; ORCH_ARRAY_LINE={rate} python train.py")
        alone[rate] = (top / "out" / rate).read_text()
    assert len(set(alone.values())) == len(rates)

    top = project(hosts, "sweep", files)
    hosts.run("laptop", f"cd {top}; orch run -memory 3GiB -each rates.txt -max-parallel 1 -output out train.py")
    assert {path.name: path.read_text() for path in (top / "out").iterdir()} == alone


def test_a_locked_poetry_project_gets_the_packages_that_poetry_installs(hosts):
    index = hosts.root / "index"
    for source, name, version in (
        ("main", "own", "9.0"),
        ("main", "shared", "1.0"),
        ("main", "kernels", "1.0"),
        ("cpu", "shared", "1.0+cpu"),
        ("cpu", "kernels", "1.0+cpu"),
    ):
        make_wheel(index / source / name, name, version, origin=source)
    url = f"http://{hosts.net.address('laptop')}:8080"
    hosts.run("laptop", f"setsid python -m http.server -d {index} 8080 > index.log 2>&1 &")
    hosts.run("laptop", f"curl --silent --fail --retry 8 --retry-connrefused {url}")
    script = "import kernels, own, shared; print(own.V, shared.V, kernels.V, sep=', ')"
    top = project(hosts, "study", {"pyproject.toml": POETRY.replace("INDEX", url), "main.py": script})
    make_wheel(top / "vendor", "own", "1.0", origin="vendor")
    poetry = f"POETRY_KEYRING_ENABLED=false {program('poetry')}"
    hosts.run("laptop", f"cd {top}; {poetry} install && {poetry} run python main.py > ../local.txt")
    make_wheel(index / "main/shared", "shared", "2.0")  # newer than the lock

    messages = hosts.run("laptop", f"cd {top}; orch run -project . main.py > ../remote.txt")
    assert "warning" not in messages.lower()
    for name in ("local.txt", "remote.txt"):
        assert (top.parent / name).read_text() == "1.0 vendor, 1.0 main, 1.0+cpu cpu\n"


def test_a_notebook_that_jupyter_has_saved_comes_back_after_ctrl_c(hosts):
    files = {"study.ipynb": json.dumps({"cells": [], "metadata": {}, "nbformat": 4, "nbformat_minor": 5})}
    hosts.write("laptop", "editor.py", EDITOR)
    local = project(hosts, "local-notebook", files)
    hosts.run("laptop", f"cd {local}; python ../editor.py")
    assert "a day of work" in (local / "study.ipynb").read_text()

    top = project(hosts, "notebook", files)
    output = hosts.run("laptop", f"cd {top}; python ../editor.py orch run -port 8888 --")
    advice = re.search(r"`(.+)` downloads: study.ipynb", output)
    assert advice, output
    hosts.run("laptop", f"cd {top}; {advice[1]}")
    assert (top / "study.ipynb").read_text() == (local / "study.ipynb").read_text()
