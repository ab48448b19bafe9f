"""The conda packages of a run, in a cached prefix that runs share.

conda writes the prefix's path into binaries, so a prefix cannot be copied for each run. Instead it is the base of the
run's virtual environment, as the node's Python is for other runs.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from .. import environment
from .environment_cache import cached, digest
from .installer import InstallFailed, install
from .layers import Base
from .pins import CondaEnvironment
from .release_packages import agreed_environment, must_agree, release

_ACTIVATION = ".orch-activation.sh"
_LISTING = ".orch-packages"
_IN_RESOLUTION = "# conda: "
_GPU_DRIVER = ("/dev/nvidiactl", "/proc/driver/nvidia/version")
_PRINT_VARIABLES = "import json, os; print(json.dumps(dict(os.environ)))"


def prefix_for(conda: CondaEnvironment, exact: Sequence[str], solver: Callable[[], str], local: Path) -> Path:
    """`exact` has the builds that a release has agreed on, and `solver` gives a Python with py-rattler."""
    directory, cache = Path(conda["directory"]).resolve(), environment.cache(local)

    def build(target: Path, resolution: str = "") -> None:
        import pkgutil

        request = {"prefix": target, "cache": cache / "conda", "channels": conda["channels"]}
        request |= {
            "specs": [*conda["specs"], *exact, *builds_in(resolution)],
            "activation": target / _ACTIVATION,
            "listing": target / _LISTING,
        }
        program = pkgutil.get_data(__package__, "conda_solver.py") or b""  # this package may be in an archive
        command = [solver(), "-I", "-c", program.decode(), json.dumps(request, default=str)]
        install(f"the conda packages of {conda['file']}", command, target, directory=directory)

    referenced = re.findall(r"\$\{?(\w+)", " ".join(conda["channels"]))
    settings = {name: value for name, value in os.environ.items() if name.startswith("CONDA_") or name in referenced}
    content = digest([directory / name for name in conda["channels"] if name.startswith((".", "/"))], directory)
    key = ["conda", conda["channels"], conda["specs"], list(exact), settings, content, _gpu_driver()]
    if must_agree(local) and not release():  # a release has one resolution for the conda packages and for pip's
        return agreed_environment(Base.of(sys.executable), key, cache, build, resolution_of, local)
    return cached(Base.of(sys.executable), key, cache, build)


def _gpu_driver() -> str:
    """The solver picks CUDA builds only for a task that has a GPU, and by the driver's version."""
    device, version = map(Path, _GPU_DRIVER)
    if not device.exists():
        return ""
    return version.read_text() if version.exists() else "unknown"


def resolution_of(prefix: Path) -> str:
    """The builds in a prefix, as comments of a constraints file."""
    return "".join(f"\n{_IN_RESOLUTION}{spec}" for spec in (prefix / _LISTING).read_text().split())


def builds_in(resolution: str) -> list[str]:
    return re.findall(f"^{_IN_RESOLUTION}(.*)", resolution, re.MULTILINE)


def activate(prefix: Path, conda: CondaEnvironment) -> None:
    """Set this process's variables as `conda activate` would. Raises: InstallFailed."""
    import shutil
    import subprocess

    script = '. "$1" >&2; exec "$2" -I -S -c "$3"'
    shell = shutil.which("bash") or "/bin/sh"
    command = [shell, "-c", script, "activate", str(prefix / _ACTIVATION), sys.executable, _PRINT_VARIABLES]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False)
    if done.returncode or not done.stdout:
        raise InstallFailed(f"an activation script of the packages of {conda['file']} has failed")
    activated = json.loads(done.stdout)
    os.environ.update({name: value for name, value in activated.items() if name not in ("_", "SHLVL", "PWD")})
    os.environ.update(conda["variables"])


def link_data(prefix: Path, target: Path) -> None:
    """conda's packages look for their libraries and data below `sys.prefix`, which is `target` in a run."""
    for source in (*prefix.glob("[!.]*"), *prefix.glob("lib/*"), *prefix.glob("share/*"), *prefix.glob("etc/*")):
        link = target / source.relative_to(prefix)
        if source.name in ("share", "etc") and source.parent == prefix:
            link.mkdir(exist_ok=True)
        elif source.name != "conda-meta" and not os.path.lexists(link):
            link.symlink_to(source)
