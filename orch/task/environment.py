"""The environment variables that ordinary libraries assume."""

from __future__ import annotations

import math
import os
import site
from contextlib import suppress

from .layout import PACKAGES

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pathlib import Path

    from .plan import Plan

RELEASE_VARIABLE = "ORCH_RELEASE_ID"
"""In an endpoint's replica: the ID of its release."""
KILL_SIGNAL = "ORCH_KILL_SIGNAL"
"""The variable with the run's `kill_signal`."""
TERMINAL = "ORCH_TERMINAL"
"""The variable with which a run asks for a terminal. See `terminal/`."""
AUTO_SIGNAL = "auto"
"""The value of `KILL_SIGNAL` in a run that names no signal. `processes/stopping.py` then chooses the signal."""
HAS_PACKAGES = "ORCH_PYTHON_PACKAGES"
"""The variable with which a run asks its node for an overlay of the cache."""
HOST_PIP_CONFIG = "/etc/orch-host-pip.conf"
"""In the image of a run with packages: the node's `/etc/pip.conf`."""
MHZ_PER_CPU = 2000
PORT_LABEL = "gang"
HF_TOKEN_FILE = "huggingface/token"
LOGIN_FILES = (HF_TOKEN_FILE, "huggingface/stored_tokens")
MLFLOW_DATABASE = "mlflow.db"
MLFLOW_FILE_STORE = "mlruns"
THREAD_VARIABLES = (
    "OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "NUMEXPR_NUM_THREADS", "NUMBA_NUM_THREADS",
    "RAYON_NUM_THREADS", "POLARS_MAX_THREADS", "LOKY_MAX_CPU_COUNT",
)  # fmt: skip


def cpus() -> int:
    """The task's reserved cores, or its share of the CPUs rounded up."""
    if cores := os.environ.get("NOMAD_CPU_CORES", "").strip():
        spans = [span.split("-") for span in cores.split(",")]
        return sum(int(span[-1]) - int(span[0]) + 1 for span in spans)
    return max(math.ceil(int(os.environ.get("NOMAD_CPU_LIMIT") or 0) / MHZ_PER_CPU), 1)


def gpus() -> int:
    """The GPUs of a gang's member."""
    return int(os.environ.get("ORCH_GANG_GPUS") or 0)


def has_packages(plan: Plan) -> bool:
    pins = plan.get("pins", {})
    is_pinned = not pins.keys().isdisjoint(["inline", "poetry", "conda"])
    return is_pinned or any([plan.get("project"), plan.get("pip"), plan.get("requirements")])


def resets_between_items(plan: Plan) -> bool:
    return "array" in plan or (plan.get("calls", 1) > 1 and not plan.get("reuse"))


def cache(local: Path) -> Path:
    """The namespace's cache on this node, or else a directory of the task."""
    from pathlib import Path

    return Path(os.environ.get("ORCH_PYTHON_CACHE") or local / PACKAGES)


def uv() -> str | None:
    import shutil  # slow, and a run without packages does without

    return os.environ.get("ORCH_UV") or shutil.which("uv")


def limit_threads(processes: int) -> None:
    """Thread pools match the CPUs of each process, unless the job sets a size."""
    threads = os.environ.get("OMP_NUM_THREADS", "").partition(",")[0] or str(max(cpus() // processes, 1))
    for name in THREAD_VARIABLES:
        os.environ.setdefault(name, threads)


def make_home(local: str, *, is_private: bool) -> None:
    """A user without a writable home gets one, whose `.cache` is shared by the namespace's tasks on this node.

    `is_private`: also a user who has a home, because the task writes settings there.
    """
    given = os.environ.get("HOME") or "/"
    if given != "/" and os.access(given, os.W_OK) and not is_private:
        return
    home = f"{local}/home"
    os.makedirs(home, exist_ok=True)
    with open(f"{home}/ray_bootstrap_config.yaml", "w") as file:  # without it a Ray head probes the clouds' metadata
        file.write("{}\n")
    os.environ.update(HOME=home, PYTHONUSERBASE=site.getuserbase())
    if cache := os.environ.get("ORCH_PYTHON_CACHE"):
        shared = f"{cache}/models"
        os.makedirs(shared, exist_ok=True)
        if not os.path.islink(f"{home}/.cache"):
            os.symlink(shared, f"{home}/.cache")
        _keep_compiled_code(home, shared)
        _keep_logins_private(shared, os.environ.get("NOMAD_SECRETS_DIR") or home)


def _keep_compiled_code(home: str, shared: str) -> None:
    """Triton, CUDA and torch.compile keep their kernels outside `~/.cache`."""
    for link, name in ((".triton", "triton"), (".nv", "nv")):
        os.makedirs(f"{shared}/{name}", exist_ok=True)
        if not os.path.lexists(f"{home}/{link}"):
            os.symlink(f"{shared}/{name}", f"{home}/{link}")
    os.environ.setdefault("TORCHINDUCTOR_CACHE_DIR", f"{shared}/torchinductor")


def _keep_logins_private(shared: str, secrets: str) -> None:
    """Redirect the logins that libraries save in `~/.cache` to the task's secrets, and delete saved logins.

    In isolated tasks a link also redirects libraries that ignore the variable: each task has its own `/secrets`.
    """
    if not (os.environ.get("HF_HOME") or os.environ.get("XDG_CACHE_HOME")):
        os.environ.setdefault("HF_TOKEN_PATH", f"{secrets}/{HF_TOKEN_FILE}")
    for name in LOGIN_FILES:
        login = f"{shared}/{name}"
        private = f"{secrets}/{name}"
        with suppress(OSError):  # the link exists, or another run of the namespace is doing the same
            if not os.path.islink(login):
                with suppress(FileNotFoundError):
                    os.unlink(login)
            os.makedirs(os.path.dirname(private), exist_ok=True)
            if secrets == "/secrets":
                os.makedirs(os.path.dirname(login), exist_ok=True)
                os.symlink(private, login)


def prefer(python: str) -> None:
    """Put an interpreter, and the programs that are installed beside it, first on `PATH`."""
    directory = os.path.dirname(python)
    prefix = os.path.dirname(directory)
    os.environ["PATH"] = os.pathsep.join([directory, os.environ.get("PATH", os.defpath)])
    if os.path.exists(f"{prefix}/pyvenv.cfg"):
        os.environ["VIRTUAL_ENV"] = prefix
