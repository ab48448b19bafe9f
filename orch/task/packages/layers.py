"""A virtual environment in front of an interpreter's own packages, which installers and launchers also see."""

from __future__ import annotations

import contextlib
import json
import os
import re
import sys
import sysconfig
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from . import launchers

_DESCRIBE = "import json, sys, sysconfig; print(json.dumps([sys.version, sys.path, sysconfig.get_path('scripts')]))"
_DISTRIBUTION = re.compile(
    r"([A-Za-z0-9][\w.]*)-((?:\d+!)?\d+(?:\.\d+)*(?:(?:a|b|rc|\.post|\.dev)\d+)*(?:\+[\w.]+)?)\.dist-info"
)
_STAND_IN = "orch-stand-in"


class Base(NamedTuple):
    """The interpreter that an environment is made from."""

    python: str
    version: str
    site_packages: list[str]
    scripts: str

    @classmethod
    def of(cls, python: str) -> Base:
        version, path, scripts = sys.version, sys.path, sysconfig.get_path("scripts")
        if python != sys.executable:
            import subprocess

            version, path, scripts = json.loads(subprocess.check_output([python, "-I", "-c", _DESCRIBE]))
        return cls(
            python, version, [name for name in path if name.endswith(("site-packages", "dist-packages"))], scripts
        )


def create(target: Path, base: Base, parents: Iterable[str]) -> None:
    """A virtual environment that also imports from `parents`, after its own packages."""
    import subprocess
    import venv

    if base.python == sys.executable:
        venv.EnvBuilder(symlinks=True).create(target)
    elif subprocess.call([base.python, "-I", "-m", "venv", "--without-pip", str(target)]):
        raise OSError(f"{base.python} cannot create a virtual environment")
    lines = "".join(f"import site; site.addsitedir({parent!r})\n" for parent in parents)
    (site_packages(target) / "zz_orch_parents.pth").write_text(lines)  # .pth files are read in the order of names


def site_packages(environment: Path) -> Path:
    return next(path for path in environment.glob("lib/*/site-packages") if not path.parent.is_symlink())


def distributions(directories: Iterable[str | Path]) -> dict[str, Path]:
    """The `.dist-info` directory of each installed package, by normalized name. The first directory decides."""
    installed: dict[str, Path] = {}
    for directory in directories:
        for path in sorted(Path(directory).glob("*.dist-info")):
            if parts := _DISTRIBUTION.fullmatch(path.name):
                installed.setdefault(re.sub(r"[_.]+", "-", parts[1]).lower(), path)
    return installed


@contextlib.contextmanager
def showing(parents: Sequence[str], target: Path, locked: Collection[str]) -> Iterator[None]:
    """Make the parents' packages look installed in `target`, because uv looks nowhere else.

    A stand-in has the metadata and lists no other file, so uv can replace it without touching the parent.
    The `locked` packages get no stand-in: a parent's package of the same version may have another hash.
    """
    import shutil

    site = site_packages(target)
    for name, source in distributions(parents).items():
        if name in locked or not os.access(source / "METADATA", os.R_OK):
            continue
        stand_in = site / source.name
        stand_in.mkdir()
        shutil.copyfile(source / "METADATA", stand_in / "METADATA")
        (stand_in / _STAND_IN).touch()
        (stand_in / "RECORD").write_text(
            "".join(f"{source.name}/{name},,\n" for name in ("METADATA", "RECORD", _STAND_IN))
        )
    yield
    for marker in list(site.glob(f"*.dist-info/{_STAND_IN}")):
        shutil.rmtree(marker.parent)


def replaced(parents: Sequence[str], target: Path) -> list[str]:
    """The parents' packages that `target` hides with another version, such as `torch 2.6.0+cu124 with 2.1.0`."""
    inherited = distributions(parents)
    return [
        f"{name} {version_of(inherited[name])} with {version_of(path)}"
        for name, path in distributions([site_packages(target)]).items()
        if name in inherited and version_of(path) != version_of(inherited[name])
    ]


def versions(target: Path) -> dict[str, str]:
    """Of the environment's own packages."""
    return {name: version_of(path) for name, path in distributions([site_packages(target)]).items()}


def version_of(distribution: Path) -> str:
    return distribution.stem.partition("-")[2]


def inherit_launchers(base: Base, target: Path) -> None:
    launchers.inherit(base.python, [base.scripts, str(Path(base.python).parent)], str(target), may_move=True)


def provide_pip(target: Path, parents: Sequence[str]) -> None:
    launchers.provide_pip(str(target), str(site_packages(target)), parents)
