"""Connecting to a cluster, and submitting jobs to it."""

from __future__ import annotations

import logging
import warnings
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from orch.model.errors import BadRequest, JobFileError
from orch.sdk.client.base import TLS
from orch.sdk.client.settings import Settings
from orch.sdk.client.sync_client import Client
from orch.sdk.connection import Connection, chosen, current_connection, open_client
from orch.sdk.jobfiles import host_at, read_text
from orch.sdk.jobs.handle import JobHandle, register
from orch.task.pasting import shell_command

if TYPE_CHECKING:
    from orch.sdk.data.named_data import NamedData

log: Final = logging.getLogger("orch.sdk")


@dataclass
class Cluster(Connection):
    """A cluster to run jobs on; `client` covers the whole HTTP API."""

    client: Client

    def submit(
        self, source: str | Path | Mapping[str, object] | Any, variables: Mapping[str, object] | None = None
    ) -> JobHandle:
        """Run a job: a path to a job file, the job as a dict, or an `orch.Job`. `variables` are those of the file.

        A key of a driver's `config` block that has no effect gives a `UserWarning`.

        Raises: JobFileError, with all that is wrong with the file; OrchError when the cluster rejects the job.
        """
        job = _document(source, variables or {})
        return self._run(job, _warn_of(job))

    def _run(self, job: Mapping[str, Any], reported: tuple[str, ...]) -> JobHandle:
        handle, is_new = register(self.client, job, reported)
        if not is_new and job.get("Type") in ("batch", "sysbatch"):
            log.warning(
                "job %r is unchanged, so what has finished does not run again; call rerun() for a new run", job["ID"]
            )
        return handle

    def job(self, job_id: str, namespace: str = "", *, call: int | None = None) -> JobHandle:
        """An existing job, or with `call` the call at that position of a kept worker's job. Raises: NotFound."""
        handle: JobHandle
        if call is None:
            handle = JobHandle(self.client, job_id, namespace, home=self.client)
        else:
            from orch.sdk.kept_worker.kept_call import KeptCall  # most programs do without

            handle = KeptCall(self.client, job_id, namespace, position=call)
        handle.status()
        return handle

    def jobs(self) -> list[JobHandle]:
        """All jobs."""
        return [
            JobHandle(self.client, one["ID"], one["Namespace"], home=self.client if "OverflowRegion" in one else None)
            for one in self.client.pages("/v1/jobs")
        ]

    @property
    def data(self) -> NamedData:
        """The named data sets and models of the connection's namespace."""
        from orch.sdk.data.named_data import NamedData

        return NamedData(lambda: self.client)

    def __repr__(self) -> str:
        return f"<orch cluster at {self.client.address}>"


def _document(source: Any, variables: Mapping[str, object]) -> dict[str, Any]:
    """The job in the API's JSON format. `Namespace` is empty unless the source sets one."""
    from orch.model.jobs.job import Job
    from orch.model.spec.load import valid_job, written_job
    from orch.model.spec.python import builders
    from orch.model.spec.unknown_keys import unknown_keys

    if isinstance(source, builders.Job):
        return _with_own_namespace(source.checked().to_json(), source.to_json()["Job"])
    if isinstance(source, Job):
        return dict(source.to_json())
    if isinstance(source, Mapping):
        document = dict(source.get("Job", source))
        if not document.get("ID"):
            raise BadRequest("the job has no ID: give it one, such as {'ID': 'web', 'TaskGroups': [...]}")
        if unknown := unknown_keys(source):
            raise JobFileError(unknown)
        return _with_own_namespace(document, document)
    if not isinstance(source, str | Path):
        raise TypeError(f"a job is a path to a job file, a dict or an orch.Job(...), not {source!r:.60}")
    path = Path(source)
    if path.suffix.lower() == ".py":
        raise BadRequest(
            f"{path} is a Python script, not a job file: run it with `{shell_command('orch run', path)}`, "
            "or use @orch.function"
        )
    written = written_job(read_text(path), str(path), variables, host_at(path.parent))
    return _with_own_namespace(valid_job(written, str(path)).to_json(), written)


def _with_own_namespace(job: Mapping[str, object], written: Mapping[str, object]) -> dict[str, Any]:
    """The job with the namespace that its source sets, in place of the default. The API reads keys in any case."""
    own = [value for key, value in written.items() if key.lower() == "namespace"]
    return {**job, "Namespace": own[-1] if own else ""}


def _warn_of(job: Mapping[str, Any]) -> tuple[str, ...]:
    """Check the `config` of tasks before the job is submitted. Returns the warnings. Raises: JobFileError."""
    from orch.drivers.configs import config_problems

    problems = tuple(config_problems(job))
    if errors := tuple(problem for problem in problems if not problem.is_warning):
        raise JobFileError(errors)
    for problem in problems:
        warnings.warn(f"{job['ID']}: {problem}", stacklevel=3)
    return tuple(problem.message for problem in problems)


# --- the default cluster of the module-level functions ---------------------------------------------------------------


def connect(
    address: str = "", token: str = "", namespace: str = "", *, region: str = "", tls: TLS | None = None
) -> Cluster:
    """Name the cluster that `orch.submit` and `orch.job` mean from now on, and return it.

    `region` sends every request to that federated region; the default is `NOMAD_REGION`, or the server's region.
    For an address with `https` the certificates are those of `tls`, else of the environment, as for the command line.
    The current context (`orch context`) fills in what arguments and variables omit, unless they name another address.
    Raises: OrchError when no server responds there.
    """
    cluster = Cluster(open_client(Settings(address=address, token=token, namespace=namespace, region=region, tls=tls)))
    chosen[:] = [cluster]
    return cluster


def current() -> Cluster:
    """The cluster that the functions of `orch` use."""
    connection = current_connection()
    if not isinstance(connection, Cluster):
        connection = chosen[0] = Cluster(connection.client)
    return connection


def submit(source: str | Path | Mapping[str, object] | Any, variables: Mapping[str, object] | None = None) -> JobHandle:
    """Run a job: a path to a job file, the job as a dict, or an `orch.Job`. `variables` sets the file's variables."""
    job = _document(source, variables or {})  # errors are reported even if no cluster responds
    reported = _warn_of(job)
    return current()._run(job, reported)


async def submit_async(source: Any, variables: Mapping[str, object] | None = None) -> JobHandle:
    """The async version of `submit`."""
    import asyncio  # slow, and a blocking program does without

    return await asyncio.to_thread(submit, source, variables)


def job(job_id: str, namespace: str = "", *, call: int | None = None) -> JobHandle:
    """An existing job, or with `call` the call at that position of a kept worker's job. Raises: NotFound."""
    return current().job(job_id, namespace, call=call)
