"""A program that solves and installs a conda environment with py-rattler, in an interpreter that has that library.

Its argument is JSON with the keys `prefix`, `cache`, `channels` and `specs`. It writes the script that activates the
environment to the file `activation`, and the exact spec of each package to the file `listing`.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import stat
import sys
from pathlib import Path
from typing import Any

ANACONDA_DEFAULTS = ("https://repo.anaconda.com/pkgs/main", "https://repo.anaconda.com/pkgs/r")
"""What conda means by the channel `defaults`."""


def _channels(rattler: Any, names: list[str]) -> list[Any]:
    alias = os.environ.get("CONDA_CHANNEL_ALIAS")
    options = {"channel_alias": f"{alias.rstrip('/')}/"} if alias else {}
    configuration = rattler.ChannelConfig(root_dir=str(Path.cwd()), **options)
    defaults = os.environ.get("CONDA_DEFAULT_CHANNELS", ",".join(ANACONDA_DEFAULTS)).split(",")
    addresses = [address for name in names for address in (defaults if name == "defaults" else [name])]
    return [rattler.Channel(os.path.expandvars(address), configuration) for address in dict.fromkeys(addresses)]


def _spec(rattler: Any, text: str) -> Any:
    """The solver matches `channel::name` by the channel's address, which a mirror changes."""
    channel, separator, rest = text.rpartition("::")
    if channel == "defaults" or not separator:  # `defaults` is several channels
        return rattler.MatchSpec(rest)
    return rattler.MatchSpec(f"{_channels(rattler, [channel])[0].base_url.rstrip('/')}::{rest}")


async def _create(request: dict[str, Any]) -> None:
    rattler = importlib.import_module("rattler")
    prefix, cache = Path(request["prefix"]), Path(request["cache"])
    priority = os.environ.get("CONDA_CHANNEL_PRIORITY", "flexible").lower()
    records = await rattler.solve(
        _channels(rattler, request["channels"]),
        [_spec(rattler, text) for text in request["specs"]],
        gateway=rattler.Gateway(cache_dir=cache / "repodata"),
        virtual_packages=rattler.VirtualPackage.detect(rattler.VirtualPackageOverrides.from_env()),
        channel_priority=rattler.ChannelPriority[{"disabled": "VersionFirst"}.get(priority, priority.title())],
        add_pip_as_python_dependency=True,
    )
    exact = sorted(f"{record.name.normalized}=={record.version}={record.build}" for record in records)
    print(*(f" + {spec}" for spec in exact), sep="\n", flush=True)
    await rattler.install(records, prefix, cache_dir=cache / "packages", execute_link_scripts=True, show_progress=False)
    prefix.mkdir(exist_ok=True)
    _protect(prefix)
    shell = importlib.import_module("rattler.shell")
    variables = shell.ActivationVariables(None, ["$PATH"], shell.PathModificationBehavior.Replace)  # each run's own
    Path(request["activation"]).write_text(shell.activate(prefix, variables).script)
    Path(request["listing"]).write_text("\n".join(exact))


def _protect(prefix: Path) -> None:
    """Runs share these files, so an edit must fail instead of reaching the next run."""
    for path in prefix.rglob("*"):
        mode = path.lstat().st_mode
        if stat.S_ISREG(mode):
            path.chmod(mode & ~0o222)


def main() -> None:
    try:
        asyncio.run(_create(json.loads(sys.argv[1])))
    except Exception as error:  # the library has no common base class for its errors
        print(f"{type(error).__name__}: {error}", file=sys.stderr, flush=True)
        os._exit(1)
    os._exit(0)  # the library's threads may crash an interpreter that shuts down


if __name__ == "__main__":
    main()
