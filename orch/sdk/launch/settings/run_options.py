"""The batch job that runs a function, script or command."""

from __future__ import annotations

import copy
import functools
import itertools
import logging
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from orch.model.allocs.stopping import RUN_KILL_TIMEOUT
from orch.model.errors import BadRequest
from orch.model.lang.durations import format_duration
from orch.model.run_data.names import variable_path
from orch.model.runs.run_json import RUN_PROGRAM
from orch.model.spec.python import builders
from orch.model.spec.python.day_durations import in_hours
from orch.model.spec.python.field_settings import JobFields
from orch.model.spec.python.run_settings import RunSettings, TaskSettings
from orch.sdk.client.sync_client import Client
from orch.sdk.connection import current_connection
from orch.sdk.launch.pins.run_environment import RunEnvironment
from orch.sdk.launch.settings import run_inputs
from orch.sdk.launch.settings.run_checks import check_settings
from orch.sdk.launch.settings.run_constraints import constraint_blocks
from orch.sdk.launch.settings.run_data_settings import DataSettings
from orch.sdk.launch.settings.run_devices import device_settings
from orch.sdk.launch.settings.run_inputs import Volume, declared_name, output_name
from orch.sdk.launch.settings.run_names import command_line, new_job_id
from orch.sdk.launch.settings.run_variables import (
    SECRET_BLOCK,
    RunVariables,
    env_files_of,
    variables_of,
    with_indexes_of_script,
)
from orch.sdk.launch.settings.secret_arguments import withhold_arguments, withhold_requirements
from orch.sdk.launch.settings.team_secrets import team_secret
from orch.sdk.launch.uploads import git_state, upload
from orch.sdk.launch.uploads.git_directory import git_directory
from orch.sdk.launch.uploads.libraries import SAVING, saving_package
from orch.sdk.launch.uploads.named_copies import warn_of_named_copies
from orch.sdk.launch.uploads.project_files import Tree, further_files, survey
from orch.sdk.launch.uploads.upload_rules import rules_of
from orch.task.environment import HAS_PACKAGES, KILL_SIGNAL, RELEASE_VARIABLE, TERMINAL, has_packages
from orch.task.plan import Plan, UploadRules
from orch.task.terminal.frames import Terminal

log: Final = logging.getLogger("orch.sdk")

CODE: Final = "local/code"
"""The working directory of a run, in its task directory."""
CHECKPOINT: Final = "local/checkpoint"
MEMORY_MIB: Final = 1024
RAY_MEMORY_MIB: Final = 4096


class PreparedRun(NamedTuple):
    """All that a submission sends. `key` is the namespace and the job's ID, and `document` is `job` as JSON."""

    client: Client
    key: tuple[str, str]
    job: builders.Job
    document: dict[str, object]
    files: upload.Upload
    secrets: Mapping[str, str]
    earlier_id: str
    generation: str
    release: str = ""


class RunOptions:
    """Checked settings. `job` and `task` are those that `orch.Job` and `orch.Task` receive."""

    release = ""
    """Names the upload and the secrets, if the job keeps its ID through several uploads."""
    is_whole = True
    """If not, the upload of the working directory has only the paths that the run needs or includes."""
    kind: Mapping[str, Mapping[str, object]] = {"script": {}}
    """The inner block of the job's `run` block, under the name of the run's kind."""
    whole_output = False
    """Whether a reader needs every byte of the logs."""
    terminal: Terminal | None = None
    """The terminal that the run's program gets."""

    def __init__(self, settings: RunSettings, *, declared: type = RunSettings) -> None:
        """Raises: TypeError for a wrong setting, so that it is reported where it is written."""
        check_settings(settings, declared)
        self.settings = settings = cast(RunSettings, in_hours(settings, declared))
        others = declared.__annotations__.keys() - TaskSettings.__annotations__.keys()
        self.job: dict[str, Any] = {
            name: value for name, value in settings.items() if name in JobFields.__annotations__
        }
        self.task: dict[str, Any] = {name: value for name, value in settings.items() if name not in others}
        self._volumes = [Volume.parse(text) for text in settings.get("volumes", ())]
        self._job("check", 1, {})

    @classmethod
    def in_current_directory(cls, settings: RunSettings) -> RunOptions:
        """For a script or a command, which uploads the current directory by default."""
        return cls({"working_dir": Path.cwd(), **settings})

    def for_next_submission(self) -> RunOptions:
        """The same settings without another check. Their variables are read again."""
        options = copy.copy(self)
        vars(options).pop("variables", None)
        return options

    @property
    def uploads_directory(self) -> bool:
        return self.settings.get("working_dir") is not None or self.settings.get("project") is not None

    @property
    def gang_size(self) -> int:
        """The number of nodes; 0 if the run is no gang."""
        return self.settings.get("nodes") or int(self.settings.get("ray", False))

    @property
    def _network_mode(self) -> str:
        """A container's own loopback can be forwarded only if the group has a network."""
        needs_bridge = self.settings.get("image") and self.settings.get("ports", ()) and not self.gang_size
        return self.settings.get("network") or ("bridge" if needs_bridge else "")

    def _ports(self) -> list[builders.Port]:
        """A number is the port that the program listens on, and its label. Any other label gets a dynamic port."""
        numbers = {label: int(label) if label.isdecimal() else 0 for label in map(str, self.settings.get("ports", ()))}
        if self._network_mode == "bridge":
            return [builders.Port(label, to=number) for label, number in numbers.items()]
        return [builders.Port(label, static=number) for label, number in numbers.items()]

    @property
    def root(self) -> Path:
        """The directory that the run's paths are relative to."""
        return Path(self.settings.get("working_dir") or ".").resolve()

    @functools.cached_property
    def variables(self) -> RunVariables:
        """Read at the submission, and only once, because an env file may be a pipe. Raises: BadRequest."""
        return variables_of(self.settings, self.root, os.environ, self._team_secret)

    def _team_secret(self, name: str) -> str:
        client = (self.settings.get("cluster") or current_connection()).client
        return team_secret(client, self.job.get("namespace") or client.namespace or "default", name)

    @property
    def _data(self) -> DataSettings:
        return DataSettings.of(self.settings, self.root)

    def _job_id(self, program: str) -> str:
        return new_job_id(self.settings.get("name"), program)

    def _kind_of_job(self) -> dict[str, Any]:
        """The keywords of `orch.Job` that tell a run from an endpoint."""
        return {"type": "batch", "orch": {}}

    def _kind_of_group(self) -> dict[str, Any]:
        """The same for `orch.Group`."""
        return {"reschedule": {"attempts": 0, "unlimited": False}}

    def _run_block(self, shared: Mapping[str, object]) -> dict[str, object]:
        return {**self.kind, **{name: value for name, value in shared.items() if value}}

    def _check_names(self, client: Client, namespace: str) -> None:
        """Before the upload, check the names that the job needs of its namespace. Raises: UserError."""
        # A dependency may have yet to publish the name, and a resumed run keeps its version when a tag is gone.
        if not (self.job.get("after") or self.settings.get("resume")):
            self._data.check_names(client, namespace)

    def without_upload(self) -> dict[str, Any]:
        """The JSON of the job that these settings alone give."""
        job: dict[str, Any] = self._job("run", 1, {}).to_json()["Job"]
        return job

    def _job(
        self,
        job_id: str,
        workers: int,
        uploaded: Mapping[str, object],
        volumes: Sequence[Mapping[str, object]] = (),
        kept: Mapping[str, object] | None = None,
        variables: RunVariables | None = None,
    ) -> builders.Job:
        """`uploaded` has the `run` block's fields about the upload, and `volumes` has a block for each volume.

        `kept` has the task's outputs and checkpoint. Without `variables`, the job has `env` as it is written.
        """
        variables = variables or RunVariables(self.settings.get("env") or {})
        disk = builders.to_mib("disk", self.settings.get("disk"))
        group = builders.Group(
            "main",
            self._task(job_id, variables, len(volumes), kept or {}),
            count=self.gang_size or workers,
            ports=self._ports(),
            network_mode=self._network_mode or None,
            restart={"attempts": self.settings.get("retries", 0), "mode": "fail", "delay": "1s", "interval": "8760h"},
            ephemeral_disk=None if disk is None else {"size": disk},
            max_run_duration=self.settings.get("time_limit"),
            volume={f"volume{at}": block for at, block in enumerate(volumes)} or None,
            **self._kind_of_group(),
        )
        shared = {**uploaded, "owns_secrets": bool(variables.secrets), "whole_output": self.whole_output}
        settings = {**self.job, **self._kind_of_job(), "nodes": self.gang_size or None}
        settings["meta"] = settings.get("meta") or None
        settings["orch"] = {**settings["orch"], "run": self._run_block(shared)}
        if (within := settings.get("gang_within")) and "${" not in within:  # a shell would expand the braces
            settings["gang_within"] = f"${{{within}}}"
        return builders.Job(job_id, group, **settings)

    def _task(self, job_id: str, variables: RunVariables, volumes: int, kept: Mapping[str, object]) -> builders.Task:
        arguments = [RUN_PROGRAM, "run"]
        run = builders.Driver("python", args=arguments)
        if image := self.settings.get("image"):
            network = {"network_mode": "host"} if self.gang_size or self.settings.get("network") == "host" else {}
            run = builders.docker(image, entrypoint=["python3"], args=arguments, **network)
        settings: dict[str, Any] = {
            "memory": RAY_MEMORY_MIB if self.settings.get("ray", False) else MEMORY_MIB,
            "cpu": None if {"cpus", "cores"} & self.task.keys() else 500,
            **self.task,
            **device_settings(self.settings),
        }
        settings["env"] = {"PYTHONUNBUFFERED": "1", **variables.task_env()}
        if "endpoint" in self.kind:
            settings["env"][RELEASE_VARIABLE] = self.release
        if self.terminal is not None:
            settings["env"][TERMINAL] = self.terminal.text()
        if kill_signal := settings.get("kill_signal"):
            settings["env"][KILL_SIGNAL] = kill_signal
        elif image:
            settings["kill_signal"] = "SIGINT"  # the image's own stop signal is not meant for orch's launcher
        settings["kill_timeout"] = settings.get("kill_timeout") or format_duration(RUN_KILL_TIMEOUT)
        secret = builders.Block(Name=SECRET_BLOCK, Provider="nomad", Path=variable_path(job_id, self.release))
        mounts = [
            {"volume": f"volume{at}", "destination": volume.destination, "read_only": volume.read_only}
            for at, volume in enumerate(self._volumes[:volumes])
        ]
        for name, blocks in (
            ("secret", [secret] if variables.secrets else []),
            ("volume_mount", mounts),
            ("constraint", constraint_blocks(self.settings.get("constraints", ()))),
        ):
            given = settings.get(name) or ()
            settings[name] = [*blocks, *([given] if isinstance(given, Mapping) else given)] or None
        settings["orch"] = {**kept, **settings.get("orch", {})} or None
        settings = {name: value for name, value in settings.items() if value is not None}
        return builders.Task("main", run, identity={"env": True}, **settings)

    def _kept(self, *, is_single: bool, is_array: bool) -> dict[str, Any]:
        """The task's outputs, checkpoint directory and named data."""
        outputs = self.settings.get("outputs", ())
        checkpoint = self.settings.get("checkpoint")
        if not is_single and (outputs or self.settings.get("resume") or checkpoint is not None):
            raise BadRequest("a map has no outputs and no checkpoint setting: it keeps all files that each call writes")
        if self.settings.get("publish") and not (is_single or is_array):
            raise BadRequest("a map publishes nothing, because its calls return values: use an array of commands")
        names = [output_name(self.root, one) for one in outputs]
        own = None if checkpoint is None else declared_name(self.root, checkpoint, "the checkpoint directory")
        if "." in (*names, own):
            raise BadRequest("an output or a checkpoint is a path inside the working directory, such as out/")
        if own and (self.root / own).is_file():
            log.warning("%r is a file here, but a directory in the run: a checkpoint names a directory", own)
        default_checkpoint = CHECKPOINT if is_single else ""
        kept = {
            "outputs": [f"{CODE}/{name}" for name in names],
            "checkpoint": f"{CODE}/{own}" if own else default_checkpoint,
            **self._data.fields(CODE, is_array=is_array),
        }
        return {name: value for name, value in kept.items() if value}

    def _scratch(self, kept: Mapping[str, Any], plan: Plan) -> list[str]:
        """The scratch paths, from the task directory. Raises: BadRequest."""
        paths = sorted({run_inputs.scratch_path(self.root, given) for given in self.settings.get("scratch", ())})
        names = [_checkpoint_of(kept, plan), *(one.path for one in self._data.published)]
        if "array" in plan:
            names += plan["array"]["outputs"]
        declared = [*kept.get("outputs", ()), *(f"{CODE}/{name}" for name in names if name)]
        for path, top in itertools.product(paths, declared):
            if f"{path}/".startswith(f"{top}/"):
                name, top_name = (text.removeprefix(f"{CODE}/") for text in (path, top))
                raise BadRequest(f"the scratch path {name} is in {top_name}, which is stored whole: write it elsewhere")
        return paths

    def _selection(
        self, needed: tuple[Path, ...], further: upload.Files, checkpoint: str
    ) -> tuple[Tree, upload.Files, UploadRules]:
        """Without a working directory or a project, only `include` and what the installation reads are uploaded."""
        include = self.settings.get("include", ())
        hidden = [f"./{path}" for path in self._data.hidden_paths(self.root, needed)]
        exclude = [*self.settings.get("exclude", ()), *hidden]
        written = [*(one.path for one in self._data.published), *filter(None, [checkpoint])]
        whole = self.uploads_directory and self.is_whole
        env_files = env_files_of(self.settings, self.root)
        try:
            tree = survey(
                self.root, needed, whole=whole, include=include, exclude=exclude, written=written, env_files=env_files
            )
            further = further_files(further, into=tree)
        except OSError as error:
            raise BadRequest(f"cannot upload {self.root}: {error}; omit the file with -exclude or exclude=") from error
        for note in tree.notes():
            log.warning("%s", note)
        if not whole:  # a function's modules
            needed += tuple(tree.root / key.removeprefix("code/") for key in further if key.startswith("code/"))
        rules = rules_of(
            tree.root, needed, whole=whole, include=include, exclude=exclude, written=written, env_files=env_files
        )
        return tree, further, rules

    @property
    def _earlier_id(self) -> str:
        earlier = self.settings.get("resume") or ""
        return earlier if isinstance(earlier, str) else earlier.id

    def _resuming(self, client: Client, namespace: str, kept: Mapping[str, Any]) -> tuple[Client, dict[str, Any], str]:
        """A client for the checkpoint's region, what to keep, and the generation.

        The earlier run's checkpoint directory is kept, unless this run names a directory.
        """
        from orch.sdk.launch.regions import in_region
        from orch.sdk.launch.settings.resuming import find_start

        if self.job.get("regions"):
            raise BadRequest("a checkpoint is stored in one region, so resume cannot be combined with regions")
        earlier = getattr(self.settings.get("resume"), "client", client)
        if earlier.region and not client.region:
            client = in_region(client, earlier.region)
        wanted = self.settings.get("generation") or ""
        published = (one.path for one in self._data.published)
        outputs = [*kept.get("outputs", ()), *(f"{CODE}/{path}" for path in published)]
        is_awaited = self._earlier_id in (builders.names_of(self.job.get("after")) or ()) and not wanted
        client, start = find_start(client, (namespace, self._earlier_id), outputs, wanted, is_awaited=is_awaited)
        if start.note:
            log.warning("%s", start.note)
        if self.settings.get("checkpoint") is None and start.checkpoint.startswith(f"{CODE}/"):
            return client, {**kept, "checkpoint": start.checkpoint}, start.generation
        return client, dict(kept), start.generation

    def _without_secrets(self, plan: Plan) -> tuple[Plan, RunVariables]:
        """The plan that may be stored in clear, and the run's variables. Raises: BadRequest."""
        has_regions = bool(self.job.get("regions"))  # such a run can store no secrets
        variables = self.variables
        if "script" in plan:
            variables = with_indexes_of_script(variables, self.root / plan["script"][1], self.root, os.environ)
        variables.check(has_regions=has_regions)
        masked, variables = withhold_arguments(plan, variables, os.environ)
        if has_regions and variables.secrets:
            words = masked.get("command") or masked["script"][1:]
            raise BadRequest(
                f"{' '.join(map(str, words))} has a value of your shell, which is a secret, and a run's secrets are "
                "stored in one region: omit regions. If others may read the value, unset the shell's variable"
            )
        return masked, variables

    def _with_secret_names(self, plan: Plan, variables: RunVariables) -> tuple[Plan, RunVariables]:
        """Also withhold the requirements' credentials, and tell the task what to redact. Raises: BadRequest."""
        plan, variables = withhold_requirements(plan, variables)
        if variables.secrets and self.job.get("regions"):  # any other secret has been rejected already
            raise BadRequest(
                "the login or the query of a URL in pip is a secret, and a run's secrets are stored in one region: "
                "omit regions, or put the credentials into the nodes' /etc/pip.conf"
            )
        variables.check(has_regions=False)
        if variables.secrets:
            plan = {**plan, "secrets": sorted(variables.secrets)}
        return plan, variables

    def prepare(
        self,
        name: str,
        plan: Plan,
        entries: upload.Files,
        needed: tuple[Path, ...],
        *,
        shown_as: str,
        connect: Callable[[], Client],
    ) -> PreparedRun:
        """The run's job and input. `connect` is called after the checks that need no cluster."""
        plan, variables = self._without_secrets(plan)
        environment = RunEnvironment(
            self.root, self.settings, plan, variables.known_values, uploads_directory=self.uploads_directory
        )
        kept = self._kept(is_single=plan.get("calls", 1) == 1, is_array="array" in plan)
        scratch = self._scratch(kept, plan)
        client = connect()
        namespace = self.job.get("namespace") or client.namespace or "default"
        generation = ""
        if self.settings.get("resume"):
            client, kept, generation = self._resuming(client, namespace, kept)
        self._check_names(client, namespace)
        volumes = [run_inputs.volume_block(client, namespace, volume) for volume in self._volumes]
        plan = {
            **plan,
            **environment.plan(client),
            "retries": self.settings.get("retries", 0),
            "python": "{}.{}".format(*sys.version_info),
            "ray": self.settings.get("ray", False),
            "writable": [one.destination for one in self._volumes if not one.read_only],
        }
        plan, variables = self._with_secret_names(plan, variables)
        if scratch:
            plan["scratch"] = scratch
        if self.gang_size:
            plan["nodes"] = self.gang_size
        saving = {} if "calls" in plan else saving_package()  # a call's process has its own stand-in for orch
        if saving:
            plan["saving"] = SAVING
        entries = {**entries, **environment.packages.outside}
        needed += tuple(environment.packages.paths)
        with git_state.asking(self.root if self.uploads_directory else None) as state:
            tree, entries, plan["upload"] = self._selection(needed, entries, _checkpoint_of(kept, plan))
        warn_of_named_copies(client, namespace, tree)
        git = state.result()
        repository = git_directory(self.root, git, tree) if git else {}
        if git:  # a run whose modules are not those of the commit has a dirty commit
            git = git._replace(changed={*git.changed, *upload.differing_sources(self.root, entries)})
        entries = {**entries, **repository, **saving}
        files_to_send = upload.Upload(plan, entries, tree, shown_as or command_line(plan, name))
        job_id = self._job_id(name)
        uploaded = {"commit": git.label if git else "", "directory": plan.get("directory", ""), "scratch": scratch}
        job = self._job(job_id, plan.get("workers", 1), uploaded, volumes, kept, variables)
        document = {**job.to_json()["Job"], "Namespace": namespace, "Name": self.settings.get("name") or job_id}
        if has_packages(plan):
            document["TaskGroups"][0]["Tasks"][0]["Env"][HAS_PACKAGES] = "1"
        if environment.constraints:
            document["Constraints"] = [*(document.get("Constraints") or ()), *environment.constraints]
        return PreparedRun(
            client,
            (namespace, job_id),
            job,
            document,
            files_to_send,
            variables.secrets,
            self._earlier_id,
            generation,
            self.release,
        )


def _checkpoint_of(kept: Mapping[str, Any], plan: Plan) -> str:
    """The checkpoint directory of a run or of its items, if that directory is in the working directory."""
    if "array" in plan:
        return plan["array"]["checkpoint"]
    path: str = kept.get("checkpoint", "")
    return path.removeprefix(f"{CODE}/") if path.startswith(f"{CODE}/") else ""
