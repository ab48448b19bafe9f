"""Real programs give their local results with a member's token, under `ray start` and `orch up -secure`.

orch shares its Python with the packages of an ML platform, among them uvloop, which Ray prefers as its event loop.
"""

from importlib.util import find_spec

import pytest

from tests.cluster.hosts import fresh_hosts
from tests.manual.examples import example
from tests.sdk.projects import write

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
