"""The jobs of a Hydra multirun as one map, whose files come back to where Hydra would have written them."""

from __future__ import annotations

import ast
import importlib
import logging
import os
import shutil
import sys
import tempfile
import tokenize
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, final

from hydra.core.utils import JobReturn, JobStatus, configure_log, filter_overrides, run_job, setup_globals
from hydra.types import HydraContext, TaskFunction
from omegaconf import DictConfig, open_dict, read_write

from orch.model.errors import NotFound, OrchError
from orch.model.values import DEFAULT_PARALLEL
from orch.sdk.function.call_output import is_watched
from orch.sdk.function.functions import function
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.job_text import Deadlock
from orch.sdk.launch.project.defaults import with_defaults
from orch.sdk.libraries.hydra_configs import (
    drop_plugin_classes,
    hydra_restorer,
    move_paths,
    place_in,
    sweep_directory,
    variables_read,
)

log = logging.getLogger(__name__)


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
        configs = [self._config_of(job, number) for number, job in enumerate(overrides, first_number)]
        secrets, places = _variables_of(configs, settings, project)
        if secrets:
            log.info("Passing %s from your environment, as secrets", ", ".join(secrets))
            settings["env"] = {**dict.fromkeys(secrets), **settings.get("env", {})}
        with _writing_inside(project, configs):
            for config in configs:
                move_paths(config, project)
            job = function(self._job_runner(project, places), **settings).map(configs, max_parallel=max_parallel)
            log.info("Launching %d jobs as the run %s", len(configs), job.id)
            for number, job_overrides in enumerate(overrides, first_number):
                log.info("\t#%d : %s", number, " ".join(filter_overrides(job_overrides)))
            try:
                outcomes = job.results(return_errors=True)
            except KeyboardInterrupt, Deadlock:
                job.stop()
                raise
            with suppress(NotFound):  # no job has started
                job.download(project)
        _copy_output(job)
        return [_as_job_return(outcome, config) for outcome, config in zip(outcomes, configs, strict=True)]

    def _config_of(self, overrides: Sequence[str], number: int) -> DictConfig:
        config = self._context.config_loader.load_sweep_config(self._config, list(overrides))
        with open_dict(config):
            config.hydra.job.id = str(number)
            config.hydra.job.num = number
        drop_plugin_classes(config)
        return config

    def _job_runner(self, project: Path, places: Mapping[str, str]) -> Callable[[DictConfig], JobReturn]:
        """A closure travels by value, so the task needs Hydra but not orch."""
        task, restore_hydra = self._task, hydra_restorer(self._context, project)

        def run_hydra_job(config: DictConfig) -> JobReturn:
            here = str(Path.cwd())
            os.environ.update({name: here + place for name, place in places.items()})
            context = restore_hydra(here)
            setup_globals()
            with read_write(config.hydra.runtime):
                config.hydra.runtime.cwd = here
            ended = run_job(task, config, "hydra.sweep.dir", "hydra.sweep.subdir", context)
            if ended.status is JobStatus.FAILED:
                raise ended._return_value  # so that the call fails too, and `retries` applies
            return ended

        vars(run_hydra_job)["imports"] = _Imports(_imports_of_script())
        return run_hydra_job


@dataclass(frozen=True)
class _Imports:
    """Imports modules while a task unpickles its function, and so before the task restores the caller's globals.

    An import may register a model or an environment that the config names. Since the names are computed, as those of
    `_target_` are, the task gets all of the caller's own modules.
    """

    modules: list[str]

    def __reduce__(self) -> tuple[Any, ...]:
        def import_all(modules: list[str]) -> None:
            for module in modules:
                with suppress(ModuleNotFoundError):  # only the caller may need the package
                    importlib.import_module(module)

        return import_all, (self.modules,)


def _variables_of(
    configs: Sequence[DictConfig], settings: Mapping[str, Any], project: Path
) -> tuple[list[str], dict[str, str]]:
    """Of the variables that the jobs need from the caller: the names of secrets, and the places in the project."""
    with_project = with_defaults(settings, "map")
    passed = {*with_project.get("env", ()), *with_project.get("secrets", ())}
    secrets, places = [], {}
    for name in variables_read(configs):
        place = place_in(project, os.environ[name])
        if name in passed:
            continue
        if place is None:
            secrets.append(name)
        else:
            places[name] = place
    return secrets, places


def _imports_of_script() -> list[str]:
    """The modules that the caller's script has imported. A function of the script brings only those that it uses."""
    main = sys.modules["__main__"]
    path = getattr(main, "__file__", "")
    if not (path.endswith(".py") and Path(path).is_file()):  # a notebook, or a program that a package has installed
        return []
    with tokenize.open(path) as file:
        statements = ast.walk(ast.parse(file.read()))
    names = []
    for statement in statements:
        if isinstance(statement, ast.Import):
            names += [alias.name for alias in statement.names]
        elif isinstance(statement, ast.ImportFrom):
            package = (main.__package__ or "").rsplit(".", statement.level - 1)[0] if statement.level else ""
            module = ".".join(filter(None, (package, statement.module)))
            names += [module, *(f"{module}.{alias.name}" for alias in statement.names)]
    return [name for name in names if name in sys.modules]


@contextmanager
def _writing_inside(project: Path, configs: Sequence[DictConfig]) -> Iterator[None]:
    """Give each job a `hydra.sweep.dir` in the project, since only the project comes back. Files then move on."""
    directories = [sweep_directory(config) for config in configs]
    outside = [directory for directory in dict.fromkeys(directories) if not directory.is_relative_to(project)]
    for directory in directories:
        directory.mkdir(parents=True, exist_ok=True)
    with ExitStack() as stack:
        stand_ins = {
            directory: stack.enter_context(tempfile.TemporaryDirectory(prefix="multirun-", dir=project))
            for directory in outside
        }
        for config, directory in zip(configs, directories, strict=True):
            config.hydra.sweep.dir = Path(stand_ins.get(directory, directory)).relative_to(project).as_posix()
        yield
        for directory, stand_in in stand_ins.items():
            shutil.copytree(stand_in, directory, symlinks=True, copy_function=shutil.move, dirs_exist_ok=True)


def _copy_output(job: JobHandle) -> None:
    """A stream that is redirected gets what the jobs have printed to it. A terminal has shown that during the wait."""
    is_shown = is_watched()
    try:
        if not (is_shown and (sys.stdout.isatty() or "ipykernel" in sys.modules)):
            sys.stdout.writelines(f"{line}\n" for line in job.logs())
        if not is_shown:
            sys.stderr.writelines(f"{line}\n" for line in job.logs(stderr=True))
    except OrchError as error:  # such as for a lost node; the results are whole
        log.warning("The output of the jobs is incomplete: %s", error)


def _as_job_return(outcome: JobReturn | BaseException, config: DictConfig) -> JobReturn:
    if isinstance(outcome, JobReturn):
        return outcome
    return JobReturn(overrides=list(config.hydra.overrides.task), status=JobStatus.FAILED, _return_value=outcome)
