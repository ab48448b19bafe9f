"""The settings of a function, script or command, and the batch job that runs it."""

from __future__ import annotations

import logging
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from secrets import token_hex
from typing import Any, Final

from orch.client import api, run_data
from orch.client.sync_client import Client
from orch.model.calls import CALLS_KEY
from orch.model.errors import BadRequest, Conflict, Forbidden, OrchError, SystemFailure
from orch.model.run_data import INPUT_KEY, OWN_VARIABLE_KEY, variable_path
from orch.sdk import run_inputs, upload
from orch.sdk.cluster import Cluster, current
from orch.sdk.handle import JobHandle, register
from orch.sdk.project_files import Tree, survey
from orch.sdk.results import patiently
from orch.sdk.run_inputs import SECRET_BLOCK, Volume, inside
from orch.sdk.task.entry import PACKAGE
from orch.sdk.task.plan import Plan
from orch.spec import builders

log: Final = logging.getLogger("orch.sdk")

CODE: Final = "local/code"
"""The working directory of a run, in its task directory."""
CHECKPOINT: Final = "local/checkpoint"
MEMORY_MIB: Final = 1024
RAY_MEMORY_MIB: Final = 4096
_JOB_SETTINGS: Final = (
    "namespace",
    "priority",
    "node_pool",
    "datacenters",
    "after",
    "regions",
    "notify",
    "meta",
    "gang_within",
    "min_run_duration",
    "fail_on_exit_codes",
    "requeue_on_exit_codes",
)
_ADVICE: Final = {
    "gang": "nodes=N runs a gang",
    "ray_driver": "ray=True gives the run a Ray cluster of its own",
    "gpu": "write gpus=1",
    "volume": 'write volumes=["NAME:/PATH"]',
    "output": 'write outputs=["PATH"]',
    "name": "the job is named after the function or script",
    "port": "write ports=[8888]",
}


@dataclass(frozen=True, kw_only=True)
class RunOptions:
    """How a function or script runs. `task` has further arguments of `orch.Task`, such as `gpus` or `env`."""

    pip: Sequence[str] = ()
    requirements: str | Path | Sequence[str | Path] = ()
    project: str | Path | None = None
    image: str = ""
    retries: int = 0
    working_dir: str | Path | None = None
    time_limit: builders.Duration | None = None
    secrets: Sequence[str] | Mapping[str, str] = field(default=(), repr=False)
    volumes: Sequence[str] = ()
    outputs: Sequence[str | Path] = ()
    checkpoint: str | Path | None = None
    resume: str | JobHandle | None = None
    include: Sequence[str | Path] = ()
    exclude: Sequence[str | Path] = ()
    nodes: int | None = None
    ray: bool = False
    ports: Sequence[int | str] = ()
    network: str = ""
    job: Mapping[str, Any] = field(default_factory=dict)
    task: Mapping[str, Any] = field(default_factory=dict)
    cluster: Cluster | None = None

    def __post_init__(self) -> None:
        if isinstance(self.pip, str):
            raise TypeError(f"pip is a list of requirements: write pip=[{self.pip!r}]")
        for name in ("secrets", "volumes", "outputs", "include", "exclude"):
            given = getattr(self, name)
            if isinstance(given, str | Path) or (name != "secrets" and isinstance(given, Mapping)):
                example = {"secrets": "HF_TOKEN", "volumes": "data:/data", "outputs": "out/"}.get(name, "data/")
                raise TypeError(f'{name} is a list: write {name}=["{example}"]')
        if self.resume == "" or not isinstance(self.resume, str | JobHandle | None):
            raise TypeError(f"resume is an earlier run or its job ID, not {self.resume!r}")
        if isinstance(self.ports, int | str) or not all(map(_is_port, self.ports)):
            raise TypeError(f'ports are numbers up to 65535 or labels, such as [8888, "web"], not {self.ports!r}')
        if self.network not in ("", "host", "bridge") or (self.network == "bridge" and self.gang_size):
            raise TypeError(f'network is "host", or without nodes and ray "bridge", not {self.network!r}')
        if not isinstance(self.retries, int) or self.retries < 0:
            raise TypeError(f"retries is a whole number from 0, not {self.retries!r}")
        if self.nodes is not None and (type(self.nodes) is not int or self.nodes < 1):
            raise TypeError(f"nodes is a whole number from 1, not {self.nodes!r}")
        if wrong := next((name for name in self.task if name in _ADVICE), ""):
            raise TypeError(f'a run has no setting "{wrong}": {_ADVICE[wrong]}')
        for text in self.volumes:
            Volume.parse(text)
        self._job("check", 1, {})  # a wrong setting is reported where it is written

    def changed(self, settings: Mapping[str, Any]) -> RunOptions:
        """A copy with keyword arguments of `orch.function` applied."""
        own = {name: value for name, value in settings.items() if name in self.__dataclass_fields__}
        job = {name: value for name, value in settings.items() if name in _JOB_SETTINGS}
        task = {name: value for name, value in settings.items() if name not in own and name not in job}
        return replace(self, **{"job": {**self.job, **job}, "task": {**self.task, **task}, **own})

    @property
    def gang_size(self) -> int:
        """The number of nodes; 0 if the run is no gang."""
        return self.nodes or int(self.ray)

    @property
    def _network_mode(self) -> str:
        """A container's own loopback can be forwarded only if the group has a network."""
        return self.network or ("bridge" if self.image and self.ports and not self.gang_size else "")

    def _ports(self) -> list[builders.Port]:
        """A number is the port that the program listens on, and its label. Any other label gets a dynamic port."""
        numbers = {label: int(label) if label.isdecimal() else 0 for label in map(str, self.ports)}
        if self._network_mode == "bridge":
            return [builders.Port(label, to=number) for label, number in numbers.items()]
        return [builders.Port(label, static=number) for label, number in numbers.items()]

    @property
    def root(self) -> Path:
        """The directory that the run's paths are relative to."""
        return Path(self.working_dir or ".").resolve()

    def _job(
        self,
        job_id: str,
        workers: int,
        meta: Mapping[str, str],
        volumes: Sequence[Mapping[str, object]] = (),
        kept: Mapping[str, object] | None = None,
    ) -> builders.Job:
        """`volumes` has a block for each of the run's volumes; `kept` has the task's outputs and checkpoint."""
        group = builders.Group(
            "main",
            self._task(job_id, len(volumes), kept or {}),
            count=self.gang_size or workers,
            ports=self._ports(),
            network_mode=self._network_mode or None,
            restart={"attempts": self.retries, "mode": "fail", "delay": "1s", "interval": "8760h"},
            reschedule={"attempts": 0, "unlimited": False},
            max_run_duration=self.time_limit,
            volume={f"volume{at}": block for at, block in enumerate(volumes)} or None,
        )
        meta = {**self.job.get("meta", {}), **meta, **({OWN_VARIABLE_KEY: "true"} if self.secrets else {})}
        settings = {**self.job, "meta": meta or None, "nodes": self.gang_size or None}
        return builders.Job(job_id, group, type="batch", **settings)

    def _task(self, job_id: str, volumes: int, kept: Mapping[str, object]) -> builders.Task:
        arguments = [f"${{NOMAD_TASK_DIR}}/lib/{PACKAGE}/entry.py", "run"]
        run = builders.Driver("python", args=arguments)
        if self.image:
            network = {"network_mode": "host"} if self.gang_size or self.network == "host" else {}
            run = builders.docker(self.image, entrypoint=["python3"], args=arguments, **network)
        settings: dict[str, Any] = {
            "memory": RAY_MEMORY_MIB if self.ray else MEMORY_MIB,
            "cpu": None if {"cpus", "cores"} & self.task.keys() else 500,
            **self.task,
        }
        secret_env = {name: f"${{secret.{SECRET_BLOCK}.{name}}}" for name in self.secrets}
        settings["env"] = {"PYTHONUNBUFFERED": "1", **(settings.get("env") or {}), **secret_env}
        secret = builders.Block(Name=SECRET_BLOCK, Provider="nomad", Path=variable_path(job_id))
        mounts = [
            {"volume": f"volume{at}", "destination": volume.destination, "read_only": volume.read_only}
            for at, volume in enumerate(map(Volume.parse, self.volumes[:volumes]))
        ]
        for name, blocks in (
            ("secret", [secret] * bool(secret_env)),
            ("volume_mount", mounts),
        ):
            given = settings.get(name) or ()
            settings[name] = [*blocks, *([given] if isinstance(given, Mapping) else given)] or None
        settings["orch"] = {**kept, **settings.get("orch", {})} or None
        settings = {name: value for name, value in settings.items() if value is not None}
        return builders.Task("main", run, identity={"env": True}, **settings)

    def _kept(self, *, is_single: bool) -> dict[str, Any]:
        """The task's outputs and checkpoint directory."""
        if not is_single and (self.outputs or self.resume or self.checkpoint is not None):
            raise BadRequest("a map has no outputs and no checkpoint: return each call's value, or write to a volume")
        names = [inside(self.root, one, "the output") for one in self.outputs]
        own = None if self.checkpoint is None else inside(self.root, self.checkpoint, "the checkpoint directory")
        if "." in (*names, own):
            raise BadRequest("an output or a checkpoint is a path inside the working directory, such as out/")
        if own and (self.root / own).is_file():
            log.warning("%r is a file here, but a directory in the run: a checkpoint names a directory", own)
        kept = {
            "outputs": [f"{CODE}/{name}" for name in names],
            "checkpoint": f"{CODE}/{own}" if own else CHECKPOINT * is_single,
        }
        return {name: value for name, value in kept.items() if value}

    def _tree(self, needed: tuple[Path, ...]) -> Tree:
        """Without a working directory or a project, only `include` and what the installation reads are uploaded."""
        whole = self.working_dir is not None or self.project is not None
        try:
            tree = survey(self.root, needed, whole=whole, include=self.include, exclude=self.exclude)
            notes = tree.notes()
        except OSError as error:
            raise BadRequest(f"cannot upload {self.root}: {error}; omit the file with -exclude or exclude=") from error
        for note in notes:
            log.warning("%s", note)
        return tree

    @property
    def _earlier_id(self) -> str:
        return self.resume.id if isinstance(self.resume, JobHandle) else self.resume or ""

    def _resuming(self, client: Client, namespace: str, kept: Mapping[str, Any]) -> dict[str, Any]:
        """`kept`, with the earlier run's checkpoint directory unless this run names a directory."""
        from orch.sdk.resuming import checkpoint_of

        if self.job.get("regions"):
            raise BadRequest("a checkpoint is stored in one region, so resume cannot be combined with regions")
        inherited = checkpoint_of(client, (namespace, self._earlier_id), kept.get("outputs", ()))
        if self.checkpoint is None and inherited.startswith(f"{CODE}/"):
            return {**kept, "checkpoint": inherited}
        return dict(kept)

    def start(self, name: str, plan: Plan, entries: upload.Files, needed: tuple[Path, ...] = ()) -> JobHandle:
        """Upload the input, and register the job that runs it. `needed`: files to upload even if they are ignored."""
        env = {key: str(value) for key, value in (self.task.get("env") or {}).items()}
        files = [self.requirements] if isinstance(self.requirements, str | Path) else self.requirements
        packages = run_inputs.packages_of(self.root, self.pip, files, self.project, env)
        secrets, kept = run_inputs.secret_values(self.secrets), self._kept(is_single=plan.get("calls", 1) == 1)
        if secrets and self.job.get("regions"):
            raise BadRequest("a run's secrets are stored in one region, so they cannot be combined with regions")
        client = (self.cluster or current()).client
        namespace = self.job.get("namespace") or client.namespace or "default"
        if self.resume:
            kept = self._resuming(client, namespace, kept)
        volumes = [run_inputs.volume_block(client, namespace, Volume.parse(one)) for one in self.volumes]
        plan = {
            **plan, "pip": packages.pip, "requirements": packages.requirements, "project": packages.project,
            "retries": self.retries, "python": "{}.{}".format(*sys.version_info), "ray": self.ray,
            "writable": [one.destination for one in map(Volume.parse, self.volumes) if not one.read_only],
        }  # fmt: skip
        if self.gang_size:
            plan["nodes"] = self.gang_size
        files_to_send = upload.Upload(plan, entries, self._tree((*needed, *packages.paths)))
        job_id = f"{re.sub(r'[^A-Za-z0-9_-]', '', name)[:40] or 'run'}-{token_hex(6)}"
        meta = {CALLS_KEY: str(plan["calls"])} if "calls" in plan else {}
        job = self._job(job_id, plan.get("workers", 1), {**meta, INPUT_KEY: "manifest"}, volumes, kept)
        job.checked()
        document = {**job.to_json()["Job"], "Namespace": namespace}
        return _submit(client, (namespace, job_id), document, files_to_send, secrets, self._earlier_id)


def _submit(
    client: Client,
    job: tuple[str, str],
    document: dict[str, object],
    files: upload.Upload,
    secrets: Mapping[str, str],
    earlier_id: str,
) -> JobHandle:
    """Store a run's input and secrets, and register its job. A run that does not start leaves neither behind."""
    path, is_sent = variable_path(job[1]), False
    try:
        files.store(client, job)
        if earlier_id:
            patiently(lambda: run_data.resume(client, job, earlier_id))
        try:
            if secrets:
                api.put_var(path, {"Items": secrets}, namespace=job[0]).send(client)
        except Forbidden:
            raise Forbidden(
                f'a run with secrets needs a token that may write the variables "nomad/jobs/*" in namespace {job[0]}'
            ) from None
        is_sent = True
        return register(client, document)[0]
    except (OrchError, KeyboardInterrupt) as error:
        if not is_sent or not isinstance(error, SystemFailure | KeyboardInterrupt):  # or the job may yet be registered
            _discard(client, job, has_secrets=bool(secrets))
        raise


def _discard(client: Client, job: tuple[str, str], *, has_secrets: bool) -> None:
    try:
        api.delete_blobs(namespace=job[0], job=job[1]).send(client)
    except Conflict:  # the job was registered despite the error, and needs its secrets
        return
    except OrchError:
        pass  # the servers let such an upload expire
    if has_secrets:
        with suppress(OrchError):
            api.delete_var(variable_path(job[1]), namespace=job[0]).send(client)


def _is_port(port: object) -> bool:
    text = str(port)
    return 0 < int(text) < 65536 if re.fullmatch(r"[0-9]{1,5}", text) else bool(re.fullmatch(r"[A-Za-z]\w{0,63}", text))


def run_script(script: str | Path, *args: str, **settings: Any) -> JobHandle:
    """Upload the working directory, by default the current one, and run a script of it. Settings as for `function`."""
    options = RunOptions(working_dir=Path.cwd()).changed(settings)
    root, path = options.root, Path(script).resolve()
    if not path.is_file():
        raise BadRequest(f"there is no file {script}")
    if not path.is_relative_to(root):
        raise BadRequest(f"{script} is outside the working directory {root}, which is what is uploaded")
    return options.start(path.stem, {"script": ["--", path.relative_to(root).as_posix(), *args]}, {}, (path,))


def run_command(program: str, *args: str, **settings: Any) -> JobHandle:
    """As `run_script`, for any program of the run's environment, such as `torchrun`. It runs once on each node."""
    options = RunOptions(working_dir=Path.cwd()).changed(settings)
    return options.start(Path(program).stem, {"command": [program, *args]}, {})
