"""Former module names that pickles and Ray's stored actors have, and the import hook that resolves them.

The code that reads such a name is often not ours: a queued run brings the unpickler of its own release, and so does a
host call. The names must therefore be importable. `import orch` installs the hook, so this module imports little.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

STORED: Final = {
    # The public objects, and what they hold.
    "orch.api.async_client": "orch.sdk.client.async_client",
    "orch.api.caller": "orch.sdk.client.base",
    "orch.api.client": "orch.sdk.client.sync_client",
    "orch.client.async_client": "orch.sdk.client.async_client",
    "orch.client.base": "orch.sdk.client.base",
    "orch.client.overload": "orch.sdk.client.overload",
    "orch.client.sync_client": "orch.sdk.client.sync_client",
    "orch.runs.task.saving": "orch.task.saving",
    "orch.sdk.current_data": "orch.sdk.data.current_data",
    "orch.sdk.endpoints": "orch.sdk.endpoint.endpoints",
    "orch.sdk.functions": "orch.sdk.function.functions",
    "orch.sdk.handle": "orch.sdk.jobs.handle",
    "orch.sdk.item_results": "orch.sdk.array.item_results",
    "orch.sdk.kept_call": "orch.sdk.kept_worker.kept_call",
    "orch.sdk.named_data": "orch.sdk.data.named_data",
    "orch.sdk.results": "orch.sdk.function.results",
    "orch.sdk.serving": "orch.sdk.endpoint.serving",
    "orch.sdk.sweeps": "orch.sdk.function.sweeps",
    "orch.spec.builders": "orch.model.spec.python.builders",
    # The task package was flat up to 0.6.0. `Unpickler` has already replaced the `orch_task` of a result.
    **{
        f"{package}.{module}": f"orch.task.calls.{module}"
        for package in ("orch.task", "orch.sdk.task", "orch.runs.task", "orch.sdk.launch.task")
        for module in ("pickling", "standin")
    },
}
"""Today's module for each name in the calls and the results of stored runs. These rows stay."""

UPGRADE: Final = {
    "orch.actors.installation": "orch.common.installation",
    "orch.agent.config.layers": "orch.config.files.layers",
    "orch.agent.dedicated": "orch.actors.hosts.dedicated",
    "orch.agent.disks": "orch.actors.hosts.disks",
    "orch.agent.host.handover": "orch.cluster.agent.handover",
    "orch.agent.host_certificates": "orch.actors.hosts.host_certificates",
    "orch.agent.host_checks": "orch.actors.hosts.host_checks",
    "orch.agent.ledger.scaling": "orch.actors.hosts.scaling",
    "orch.agent.legacy": "orch.formats.settings.inferred",
    "orch.agent.settings": "orch.config.settings.records",
    "orch.agent.stored": "orch.config.settings.stored",
    "orch.agent.survey": "orch.actors.hosts.survey",
    "orch.entry": "orch.actors.entry",
    "orch.model.node": "orch.model.nodes.node",
    "orch.model.volume": "orch.model.volumes.volume",
    "orch.raft.messages": "orch.core.raft.messages",
    "orch.storage.data_dir": "orch.common.storage.data_dir",
}
"""Today's module for each name in the actors and the host calls of 0.6.0. Only the upgrade from 0.6.0 needs these."""
ON_PREVIOUS_HOSTS: Final = {today: former for former, today in UPGRADE.items()}
"""Where a host call finds a module on a host of 0.6.0 that lacks today's name."""
_FIRST_IMPORT_OF_A_CALL: Final = "orch.actors.installation"
"""Each host call from 0.6.0 imports this name, and no call from this release does."""
_MOVED_RESULTS: Final = {
    "orch.agent.config.layers": "Setting",
    "orch.agent.ledger.scaling": "Scaling",
    "orch.agent.settings": "ClusterSettings",
}
"""The classes in the results of host calls whose present modules 0.6.0 lacks."""

_MODULES: Final = STORED | UPGRADE


class FormerNames:
    """The import hook. It is last in `sys.meta_path`, so it sees only an import that would fail."""

    @classmethod
    def find_spec(cls, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """The spec of a listed module, or of an empty package that leads to one."""
        is_package = any(former.startswith(f"{name}.") for former in _MODULES)
        if is_package or name in _MODULES:
            return ModuleSpec(name, cls, is_package=is_package)  # type: ignore[arg-type]
        return None

    @staticmethod
    def create_module(spec: ModuleSpec) -> None:
        """Do the slow import now. During `exec_module`, other threads would find an empty module."""
        if spec.name in _MODULES:
            import_module(_MODULES[spec.name])

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """Put today's module in the place of the empty module."""
        if module.__name__ in _MODULES:
            sys.modules[module.__name__] = import_module(_MODULES[module.__name__])
        if module.__name__ == "orch.sdk.functions":  # 0.2.0 also had `run_script` here
            vars(sys.modules[module.__name__])["__getattr__"] = sys.modules["orch"].__getattr__
        if module.__name__ == _FIRST_IMPORT_OF_A_CALL:
            _pickle_results_under_former_names()


def _pickle_results_under_former_names() -> None:
    """Let a caller of 0.6.0 load what this worker returns. A caller of this release knows the former names too."""
    for former, name in _MOVED_RESULTS.items():
        getattr(import_module(former), name).__module__ = former
