"""How many processes a launcher such as `torchrun` starts on this node, which share the run's CPUs."""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

COUNT_FLAGS = {
    "torchrun": ("--nproc-per-node",),
    "torch.distributed.run": ("--nproc-per-node",),
    "torch.distributed.launch": ("--nproc-per-node",),
    "accelerate": ("--num-processes",),
    "deepspeed": ("--num-gpus",),
    "vllm": ("--tensor-parallel-size", "-tp"),
    "mpirun": ("-np", "-n"),
    "mpiexec": ("-np", "-n"),
}
USE_ALL_GPUS = ("accelerate", "deepspeed")
"""The launchers that start a process for each GPU by default."""
WRAPPERS = (
    "python", "uv", "conda", "mamba", "micromamba", "pixi", "env", "time", "nice", "stdbuf", "numactl", "taskset",
)  # fmt: skip
"""These programs take any number of options before the launcher."""
MASKS = ("NVIDIA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "ZE_AFFINITY_MASK")


def count_workers(command: Sequence[str]) -> int:
    """For a run that is no gang; 1 for any other program."""
    start = _launcher_position(command)
    if start is None:
        return 1
    command = command[start:]
    launcher = os.path.basename(command[0])
    is_torch = launcher.startswith("torch")
    given = _value(command, COUNT_FLAGS[launcher]) or (os.environ.get("PET_NPROC_PER_NODE", "") if is_torch else "")
    if given.isdecimal():
        return max(int(given), 1)
    gpus = _gpus()
    if given == "cpu" or (given == "auto" and not gpus):
        return os.cpu_count() or 1
    return max(gpus, 1) if given or launcher in USE_ALL_GPUS else 1


def lacks_process_count(command: Sequence[str]) -> bool:
    """Whether the command is a `torchrun` without `--nproc-per-node`, which starts one process."""
    start = _launcher_position(command)
    if start is None or not os.path.basename(command[start]).startswith("torch"):
        return False
    for word in command[start + 1 :]:
        flag = word.partition("=")[0].replace("_", "-")
        is_count = flag.startswith("--np") and "--nproc-per-node".startswith(flag)  # argparse takes abbreviations
        if is_count or flag in ("-h", "--help"):
            return False
        if word.endswith(".py"):  # the rest are the script's arguments
            break
    return len(command) > start + 1


def _launcher_position(command: Sequence[str]) -> int | None:
    """Where the command names a launcher, also after `python -u -m` or `uv run --with torch`."""
    is_wrapped = os.path.basename(command[0]).startswith(WRAPPERS)
    for position, word in enumerate(command if is_wrapped else command[:3]):
        if word.endswith((".py", ".sh")):  # the rest are the script's arguments
            break
        is_package = position > 0 and command[position - 1] in ("--with", "--extra", "--group")
        if os.path.basename(word) in COUNT_FLAGS and not is_package:
            return position
    return None


def _value(command: Sequence[str], flags: Sequence[str]) -> str:
    for position, word in enumerate(command):
        flag, has_value, value = word.partition("=")
        if flag.replace("_", "-") in flags:
            return value if has_value else "".join(command[position + 1 : position + 2])
    return ""


def _gpus() -> int:
    masks = (os.environ.get(name, "") for name in MASKS)
    return max((len(mask.split(",")) for mask in masks if mask not in ("", "void")), default=0)
