"""The jobs of a Hydra multirun as one map, whose files come back to where Hydra would have written them."""

from __future__ import annotations

import logging
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, final

from hydra.core.singleton import Singleton
from hydra.core.utils import JobReturn, JobStatus, configure_log, filter_overrides, run_job, setup_globals
from hydra.types import HydraContext, TaskFunction
from omegaconf import DictConfig, OmegaConf, open_dict, read_write

from orch.model.errors import BadRequest, NotFound
from orch.model.values import DEFAULT_PARALLEL
from orch.sdk.function.functions import function
from orch.sdk.launch.project.defaults import with_defaults
from orch.task.calls.import_reads import NODE_NAMES

log = logging.getLogger(__name__)

_VARIABLE: Final = re.compile(r"\$\{oc\.env:\s*(\w+)")


@final
class Sweep:
    """A Hydra program that is ready to run with overrides."""

    def __init__(self, context: HydraContext, task: TaskFunction, config: DictConfig) -> None:
        self._context = context
        self._task = task
        self._config = config

    def run(
        self,
        overrides: Sequence[Sequence[str]],
        first_number: int,
        *,
        max_parallel: int = DEFAULT_PARALLEL,
        **settings: Any,
    ) -> list[JobReturn]:
        """Run a job for each list of overrides, and wait for all of them."""
        setup_globals()
        hydra = self._config.hydra
        configure_log(hydra.hydra_logging, hydra.verbose, execution_whitelist=self._context.execution_whitelist)
        settings = {"name": hydra.job.name, "working_dir": ".", **settings}
        project = Path(settings["working_dir"]).resolve()
        with _inside(project, Path(hydra.sweep.dir).resolve()) as directory:
            configs = [self._config_of(job, number, directory) for number, job in enumerate(overrides, first_number)]
            with_project = with_defaults(settings, "map")
            for config in configs:
                _check_variables(config, with_project)
            job = function(self._job_runner(), **settings).map(configs, max_parallel=max_parallel)
            log.info("Launching %d jobs as the run %s", len(configs), job.id)
            for number, job_overrides in enumerate(overrides, first_number):
                log.info("\t#%d : %s", number, " ".join(filter_overrides(job_overrides)))
            try:
                outcomes = job.results(return_errors=True)
            except KeyboardInterrupt:
                job.stop()
                raise
            with suppress(NotFound):  # no job has started
                job.download(project)
        return [_as_job_return(outcome, config) for outcome, config in zip(outcomes, configs, strict=True)]

    def _config_of(self, overrides: Sequence[str], number: int, directory: Path) -> DictConfig:
        config = self._context.config_loader.load_sweep_config(self._config, list(overrides))
        with open_dict(config):
            config.hydra.job.id = str(number)
            config.hydra.job.num = number
            config.hydra.sweep.dir = directory.as_posix()
        return config

    def _job_runner(self) -> Callable[[DictConfig], JobReturn]:
        """A closure travels by value, so the task needs Hydra but not orch."""
        context, task, registries = self._context, self._task, Singleton.get_state()

        def run_hydra_job(config: DictConfig) -> JobReturn:
            Singleton.set_state(registries)
            setup_globals()
            with read_write(config.hydra.runtime):
                config.hydra.runtime.cwd = str(Path.cwd())
            ended = run_job(task, config, "hydra.sweep.dir", "hydra.sweep.subdir", context)
            if ended.status is JobStatus.FAILED:
                raise ended._return_value  # so that the call fails too, and `retries` applies
            return ended

        return run_hydra_job


@contextmanager
def _inside(project: Path, directory: Path) -> Iterator[Path]:
    """A relative path for the jobs to write to, whose files end up in `directory`. Only the project comes back."""
    directory.mkdir(parents=True, exist_ok=True)
    if directory.is_relative_to(project):
        yield directory.relative_to(project)
        return
    with tempfile.TemporaryDirectory(prefix="multirun-", dir=project) as stand_in:
        yield Path(stand_in).relative_to(project)
        shutil.copytree(stand_in, directory, symlinks=True, copy_function=shutil.move, dirs_exist_ok=True)


def _check_variables(config: DictConfig, settings: Mapping[str, Any]) -> None:
    """Reject a config that reads a variable of the caller's shell, which the job would resolve to another value."""
    passed = {*settings.get("env", ()), *settings.get("secrets", ()), *config.hydra.job.env_set, *NODE_NAMES}
    for name in _VARIABLE.findall(OmegaConf.to_yaml(config)):
        if name in os.environ and name not in passed:
            raise BadRequest(
                f"the config reads ${{oc.env:{name}}}, but a job does not get your shell's variables: "
                f"pass your value with 'hydra.launcher.secrets=[{name}]', or another with hydra.launcher.env.{name}=..."
            )


def _as_job_return(outcome: JobReturn | BaseException, config: DictConfig) -> JobReturn:
    if isinstance(outcome, JobReturn):
        return outcome
    return JobReturn(overrides=list(config.hydra.overrides.task), status=JobStatus.FAILED, _return_value=outcome)
