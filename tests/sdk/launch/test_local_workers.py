"""The workers of a launcher in a run that is no gang, and the compile caches of a run."""

import os

import pytest

from orch.task.environment import make_home
from orch.task.processes.local_workers import count_workers


@pytest.mark.parametrize(
    ("command", "workers", "warns"),
    [
        ("torchrun train.py", 1, True),
        ("python -m torch.distributed.run train.py", 1, True),
        ("torchrun --nproc_per_node=2 train.py", 2, False),
        ("/bin/torchrun --nproc-per-node gpu train.py", 4, False),
        ("vllm serve model -tp 4", 4, False),
        ("vllm serve model", 1, False),
        ("accelerate launch train.py", 4, False),
        ("python train.py -n 8", 1, False),
        ("python -u -m torch.distributed.run train.py", 1, True),
        ("uv run --with deepspeed torchrun --nproc-per-node 2 train.py", 2, False),
        ("conda run -n ml torchrun --nproc-per-node 2 train.py", 2, False),
        ("python train.py deepspeed", 1, False),
        ("torchrun --nproc-per-node cpu train.py", os.cpu_count(), False),
    ],
)
def test_workers(command, workers, warns, monkeypatch, capsys):
    monkeypatch.setenv("NVIDIA_VISIBLE_DEVICES", "GPU-0,GPU-1,GPU-2,GPU-3")
    assert count_workers(command.split()) == workers
    assert ("has 4 GPUs" in capsys.readouterr().err) == warns


def test_compiled_kernels_are_in_the_namespaces_cache(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {"HOME": "/", "ORCH_PYTHON_CACHE": str(tmp_path / "cache")})
    make_home(str(tmp_path / "local"), is_private=False)
    home = os.environ["HOME"]
    for path in (f"{home}/.triton/cache", f"{home}/.nv/ComputeCache", os.environ["TORCHINDUCTOR_CACHE_DIR"]):
        assert os.path.realpath(path).startswith(str(tmp_path / "cache"))
