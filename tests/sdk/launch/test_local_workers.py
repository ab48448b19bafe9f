"""The workers of a launcher in a run that is no gang, and the compile caches of a run."""

import os
import shlex
from contextlib import nullcontext

import pytest

from orch.model.errors import BadRequest
from orch.sdk import runs
from orch.task.environment import make_home
from orch.task.processes.local_workers import count_workers


@pytest.mark.parametrize(
    ("command", "workers"),
    [
        ("torchrun train.py", 1),
        ("python -m torch.distributed.run train.py", 1),
        ("torchrun --nproc_per_node=2 train.py", 2),
        ("/bin/torchrun --nproc-per-node gpu train.py", 4),
        ("vllm serve model -tp 4", 4),
        ("vllm serve model", 1),
        ("accelerate launch train.py", 4),
        ("python train.py -n 8", 1),
        ("python -u -m torch.distributed.run train.py", 1),
        ("uv run --with deepspeed torchrun --nproc-per-node 2 train.py", 2),
        ("conda run -n ml torchrun --nproc-per-node 2 train.py", 2),
        ("python train.py deepspeed", 1),
        ("torchrun --nproc-per-node cpu train.py", os.cpu_count()),
    ],
)
def test_workers(command, workers, monkeypatch):
    monkeypatch.setenv("NVIDIA_VISIBLE_DEVICES", "GPU-0,GPU-1,GPU-2,GPU-3")
    assert count_workers(command.split()) == workers


@pytest.mark.parametrize(
    ("command", "is_rejected"),
    [
        ("torchrun train.py", True),
        ("python -u -m torch.distributed.run --standalone train.py", True),
        ("uv run torchrun train.py", True),
        ("sh -c 'cd src && torchrun train.py $SEED'", True),
        ("bash one.sh", True),
        ("./one.sh", True),
        ("bash -lc 'torchrun train.py'", True),
        ("timeout -s INT 1h torchrun train.py", True),
        ("torchrun -m train --npoints 3", True),
        ("torchrun train.py --nproc 3", True),
        ("env CUDA_VISIBLE_DEVICES=0,1,2,3 torchrun train.py", True),
        ("sh -c 'CUDA_VISIBLE_DEVICES=0 torchrun a.py & CUDA_VISIBLE_DEVICES=1 torchrun b.py'", False),
        ("sh -c 'which torchrun > /dev/null; echo torchrun starts; torchrun --help; command -v torchrun'", False),
        ("bash many.sh", False),
        ("torchrun --nproc_per_node=1 train.py", False),
        ("sh -c 'torchrun $OPTIONS train.py'", False),
        ("env PET_NPROC_PER_NODE=8 torchrun train.py", False),
        ("python train.py torchrun", False),
    ],
)
def test_a_torchrun_that_would_leave_gpus_idle_is_rejected(command, is_rejected, tmp_path, monkeypatch):
    (tmp_path / "one.sh").write_text("# torchrun --nproc-per-node 8\ntorchrun \\\n  train.py\n")
    (tmp_path / "many.sh").write_text("torchrun \\\n  --nproc-per-node 8 train.py\n")
    monkeypatch.setattr(runs, "start", lambda *_: "started")

    def start(**settings):
        return runs.run_command(*shlex.split(command), working_dir=tmp_path, **settings)

    assert start(gpus=1) == start(gpus=8, nodes=1) == start(gpus=8, env={"PET_NPROC_PER_NODE": "8"}) == "started"
    with pytest.raises(BadRequest, match=r"-nodes 1 .* --nproc-per-node gpu") if is_rejected else nullcontext():
        assert start(gpus=8) == "started"


def test_compiled_kernels_are_in_the_namespaces_cache(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {"HOME": "/", "ORCH_PYTHON_CACHE": str(tmp_path / "cache")})
    make_home(str(tmp_path / "local"), is_private=False)
    home = os.environ["HOME"]
    for path in (f"{home}/.triton/cache", f"{home}/.nv/ComputeCache", os.environ["TORCHINDUCTOR_CACHE_DIR"]):
        assert os.path.realpath(path).startswith(str(tmp_path / "cache"))
