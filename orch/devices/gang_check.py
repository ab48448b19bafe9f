"""The program that `orch doctor -gpu` runs on two nodes. Each node's first process prints its findings as JSON."""

import json
import os
import re
import shutil
import subprocess
import sysconfig
import tempfile
import time
from datetime import timedelta
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

MARK = "orch-doctor "
SIZE = {"nccl": 256 << 20, "gloo": 16 << 20}
ROUNDS = 5
TIMEOUT = timedelta(minutes=10)
"""The other node may still be installing torch."""


def compiler() -> dict[str, str]:
    """Build a module against Python.h, as Triton does for torch.compile."""
    program = os.environ.get("CC") or shutil.which("gcc") or shutil.which("clang")
    if not program:
        return {"compiler_problem": "there is no gcc or clang"}
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "check.c").write_text("#include <Python.h>\nint version = PY_VERSION_HEX;\n")
        command = [program, "-shared", "-fPIC", f"-I{sysconfig.get_path('include')}", "check.c", "-o", "check.so"]
        try:
            done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        except OSError as error:
            return {"compiler_problem": str(error)}
    if done.returncode:
        return {"compiler_problem": (done.stderr.strip() or f"{program} failed").splitlines()[0]}
    return {"compiler": program}


def transport(nccl_log: str) -> str:
    """The network that NCCL has chosen, such as IB or Socket."""
    names = re.findall(r"NCCL INFO Using network (.+)", nccl_log)
    return names[-1].strip() if names else "unknown"


def all_reduce() -> dict[str, object]:
    """Sum a tensor over all processes: with NCCL on the GPUs, or with gloo if torch sees no GPU."""
    log = Path(tempfile.mkdtemp(), "nccl.log")
    os.environ.update(NCCL_DEBUG="INFO", NCCL_DEBUG_FILE=str(log))
    torch, group = import_module("torch"), import_module("torch.distributed")
    backend = "nccl" if torch.cuda.is_available() else "gloo"
    if backend == "nccl":
        torch.cuda.set_device(int(os.environ["LOCAL_RANK"]))
    group.init_process_group(backend, timeout=TIMEOUT)
    ranks = group.get_world_size()
    tensor = torch.ones(SIZE[backend] // 4, device="cuda" if backend == "nccl" else "cpu")
    group.all_reduce(tensor)
    is_right = bool((tensor == ranks).all())
    begun = time.perf_counter()
    for _ in range(ROUNDS):
        group.all_reduce(tensor)
    tensor[0].item()  # waits for the GPU
    seconds = (time.perf_counter() - begun) / ROUNDS
    group.destroy_process_group()
    return {
        "torch": str(torch.__version__),
        "backend": backend,
        "transport": transport(log.read_text(errors="replace") if log.exists() else ""),
        "has_rdma": any(Path("/dev/infiniband").glob("uverbs*")),
        "ranks": ranks,
        "is_right": is_right,
        "bytes_per_second": SIZE[backend] * 2 * (ranks - 1) / ranks / seconds,  # the bus bandwidth of nccl-tests
    }


if __name__ == "__main__":
    results = all_reduce() if find_spec("torch") else {}
    if os.environ["LOCAL_RANK"] == "0":
        print(MARK + json.dumps({**compiler(), **results}), flush=True)
