"""Registers `hydra/launcher=orch`.

Hydra imports this module in every program, through an entry point, so the SDK is imported only for a launch.
"""

from collections.abc import Sequence
from typing import Any, final

from hydra.core.config_store import ConfigStore
from hydra.core.utils import JobReturn
from hydra.plugins.launcher import Launcher
from hydra.types import HydraContext, TaskFunction
from omegaconf import DictConfig


@final
class OrchLauncher(Launcher):
    """Runs the jobs of a multirun on the cluster. Its keys are `max_parallel` and the settings of `orch.function`."""

    def __init__(self, **settings: Any) -> None:
        self._settings = settings

    def setup(self, *, hydra_context: HydraContext, task_function: TaskFunction, config: DictConfig) -> None:
        self._program = hydra_context, task_function, config

    def launch(self, job_overrides: Sequence[Sequence[str]], initial_job_idx: int) -> Sequence[JobReturn]:
        from orch.sdk.libraries.hydra_sweep import Sweep

        return Sweep(*self._program).run(job_overrides, initial_job_idx, **self._settings)


# Without `struct`, an override needs no `+`. orch rejects the keys that are not its settings.
_NODE = DictConfig({"_target_": f"{__name__}.OrchLauncher", "_convert_": "all"}, flags={"struct": False})
ConfigStore.instance().store(group="hydra/launcher", name="orch", node=_NODE, provider="orch")
