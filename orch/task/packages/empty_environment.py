"""The environment of a run without packages: empty, private, and in front of the node's packages.

The module `venv` and a second start of Python would delay every run. So this module writes the few files itself, and
the running interpreter moves into the environment.
"""

from __future__ import annotations

import itertools
import json
import os
import site
import sys

from ..layout import PACKAGES
from . import launchers
from .package_reset import RECORD, remove

_VERSION = "python{}.{}".format(*sys.version_info)
_SITE = f"lib/{_VERSION}/site-packages"
_SYSTEM = "/usr"
_UNREAD = ("man", "doc", "licenses", "site")
"""Many packages install files here, which no program reads. `include/site` has the headers that pip installs."""
_STANDARD = ("bin", "lib", "lib64", "include", "share", "etc")
_DATA = ("share", "etc")
_MAX_LINKS = 64
"""Any other directory with more entries, such as `conda-meta` or a data set, gets a single link."""


def enter(local: str, *, has_items: bool) -> None:
    """Create the environment, and make it that of this process. Raises: OSError."""
    target = f"{local}/{PACKAGES}/own"
    parents = [name for name in sys.path if name.endswith(("site-packages", "dist-packages"))]
    if has_items:
        original = f"{local}/{PACKAGES}/original"
        _create(target, parents)
        remove(original)
        os.rename(target, original)
        with open(f"{local}/{RECORD}", "w") as file:
            json.dump({"environment": target, "written": target, "originals": [original]}, file)
    _create(target, parents)
    sys.path.insert(sys.path.index(parents[0]) if parents else len(sys.path), f"{target}/{_SITE}")
    sys.executable = f"{target}/bin/python"
    sys.prefix = sys.exec_prefix = target
    site.PREFIXES.append(target)
    # With links, an edit of what the program installs with uv would reach other runs through `~/.cache`.
    os.environ.setdefault("UV_LINK_MODE", "copy")


def _create(target: str, parents: list[str]) -> None:
    remove(target)
    os.makedirs(f"{target}/{_SITE}")
    os.mkdir(f"{target}/bin")
    if sys.platlibdir != "lib":
        os.symlink("lib", f"{target}/{sys.platlibdir}")
    base = getattr(sys, "_base_executable", sys.executable)
    for name in ("python", "python3", _VERSION):
        os.symlink(base, f"{target}/bin/{name}")
    prefix = f"{_SYSTEM}/local" if sys.prefix == _SYSTEM else sys.prefix  # where pip installs for a system's Python
    for name, text in _files(target, parents, prefix).items():
        with open(f"{target}/{name}", "w") as file:
            file.write(text)
    launchers.provide_pip(target, f"{target}/{_SITE}", parents)
    launchers.inherit(sys.executable, [f"{prefix}/bin"], target, may_move=False)
    _link_prefix(prefix, target)
    for name in _data_directories(parents, prefix):
        _open_up(f"{target}/{name}")


def _files(target: str, parents: list[str], prefix: str) -> dict[str, str]:
    # `pip install --user` needs the system's packages to be included. Python then adds them itself, after the user's.
    has_user_site = bool(site.ENABLE_USER_SITE)
    included = [site.getusersitepackages(), *site.getsitepackages([sys.base_prefix])] if has_user_site else []
    settings = {
        "home": os.path.dirname(getattr(sys, "_base_executable", sys.executable)),
        "include-system-site-packages": str(has_user_site).lower(),
        "version": "{}.{}.{}".format(*sys.version_info),
    }
    additions = [f"import site; site.addsitedir({name!r})\n" for name in parents if name not in included]
    files = {
        "pyvenv.cfg": "".join(f"{name} = {value}\n" for name, value in settings.items()),
        f"{_SITE}/zz_orch_parents.pth": "".join(additions),
        # Programs look for the node's packages, such as CUDA's libraries, in `site.getsitepackages()[0]`.
        f"{_SITE}/zz_orch_prefixes.pth": f"import site; site.PREFIXES[:0] = {site.PREFIXES!a}\n",
    }
    if not (os.path.isdir(f"{prefix}/conda-meta") and os.path.exists(f"{prefix}/bin/activate")):
        files["bin/activate"] = (
            f'export VIRTUAL_ENV={launchers.quoted(target)}\nexport PATH="$VIRTUAL_ENV/bin:$PATH"\n'
            "deactivate() { unset VIRTUAL_ENV; }\n"
        )
    return files


def _link_prefix(prefix: str, target: str) -> None:
    """Programs look for the node's other files beside `sys.executable`, and below `sys.prefix`.

    A directory of the prefix gets a link for each entry, so that what the run adds to that directory stays private.
    """
    for name in _entries(prefix):
        source = f"{prefix}/{name}"
        own = f"{target}/{name}"
        is_alias = name == "lib64" and os.path.islink(source)
        if os.path.isdir(source) and not is_alias and (name in _STANDARD or _is_small(source)):
            os.makedirs(own, exist_ok=True)
            for entry in _entries(source).difference(os.listdir(own)):
                os.symlink(f"{source}/{entry}", f"{own}/{entry}")
        elif not os.path.lexists(own):
            os.symlink("lib" if is_alias else source, own)


def _data_directories(parents: list[str], prefix: str) -> set[str]:
    """Where the node's packages have data, such as `share/jupyter`. Packages that the run installs may add more."""
    present = {f"{top}/{name}" for top in _DATA for name in _entries(f"{prefix}/{top}")}
    if not present or sys.prefix != sys.base_prefix:  # a virtual environment has only the files of packages
        return present
    found: set[str] = set()
    for parent in parents:
        to_prefix = os.fsencode(f"\n{os.path.relpath(prefix, parent)}/")
        for name in _entries(parent):
            rows = _record(f"{parent}/{name}").split(to_prefix)[1:] if name.endswith(".dist-info") else []
            found.update("/".join(os.fsdecode(row.partition(b"\n")[0]).split("/")[:2]) for row in rows)
    return present & found


def _record(distribution: str) -> bytes:
    """The list of a package's files, with a line break before each path."""
    try:
        with open(f"{distribution}/RECORD", "rb") as file:
            return b"\n" + file.read()
    except OSError:  # a system's packages have no such list
        return b""


def _open_up(link: str) -> None:
    """Replace a link to a directory with a tree of directories that has a link for each file."""
    if not (os.path.islink(link) and os.path.isdir(link)):
        return
    source = os.readlink(link)
    os.unlink(link)
    os.mkdir(link)
    for directory, directories, files in os.walk(source):
        own = link + directory.removeprefix(source)
        for name in directories:
            if os.path.islink(f"{directory}/{name}"):
                files.append(name)
            else:
                os.mkdir(f"{own}/{name}")
        for name in files:
            os.symlink(f"{directory}/{name}", f"{own}/{name}")


def _is_small(directory: str) -> bool:
    if not os.access(directory, os.R_OK):
        return False
    with os.scandir(directory) as entries:
        return next(itertools.islice(entries, _MAX_LINKS, None), None) is None


def _entries(directory: str) -> set[str]:
    return set(os.listdir(directory)).difference(_UNREAD) if os.access(directory, os.R_OK | os.X_OK) else set()
