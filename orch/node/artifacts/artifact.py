"""Downloads a task's artifacts: files, archives, git repositories and bucket objects.

A sandboxed child process (`fetch/`) downloads into a staging directory that no task can reach. Only a complete,
verified download is moved into the task's directories.
"""

from __future__ import annotations

import contextlib
import os
import re
import stat
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote, quote_plus

from orch.common.integrations.host_proxy import CA_VARIABLE, HostProxy
from orch.common.platform import users
from orch.core.lifecycle import events
from orch.model.allocs.alloc import TaskEvent
from orch.model.jobs.task import Artifact
from orch.model.options.node import (
    ARTIFACT_KNOWN_HOSTS,
    ARTIFACT_MAX_FILES,
    ARTIFACT_MAX_MB,
    ARTIFACT_TIMEOUT,
    ARTIFACT_VARIABLES,
)
from orch.model.spec.tasks.artifact_source import ArtifactError, ArtifactPlan, InvalidSource, plan_artifact
from orch.model.spec.tasks.task_env import TaskEnvironment
from orch.node.artifacts.fetch.child import run_child
from orch.node.artifacts.fetch.source import FetchFailed, Limits
from orch.node.config import ClientConfig
from orch.node.fs.confined import Confined, EscapesDirectory
from orch.node.templates.task_files import TaskFiles

ESCAPES: Final = "the artifact's destination is outside the allocation directory"
REDACTED: Final = "redacted"
_LOGIN: Final = re.compile(r"(?<=://)[^/]*@")
_QUERY_VALUE: Final = re.compile(r"([?&](?!(?:ref|depth|archive|checksum|filename|region|version)=)[^=&]*=)([^&]*)")
_REFERENCE: Final = re.compile(r"\$\{[^}]*\}")
Admit = Callable[[Path, str], bool]
"""Whether a downloaded file or link goes to its place, which is given relative to the allocation directory."""


class ArtifactFailed(Exception):
    """An artifact could not be downloaded. `event` says why, without credentials."""

    def __init__(self, event: TaskEvent) -> None:
        super().__init__(event.display_message)
        self.event = event


def download(
    artifact: Artifact,
    environment: TaskEnvironment,
    config: ClientConfig,
    owner: tuple[int, int],
    note: Callable[[TaskEvent], None],
    cancelled: threading.Event,
    admit: Admit = lambda staged, name: True,
) -> None:
    """Download one artifact of the task whose environment this is.

    `owner` gets the files, and `note` the progress. Raises: ArtifactFailed.
    """
    source, task_dir = shown_source(artifact.getter_source), Path(environment.directories.task)

    def progress(text: str) -> None:
        message = f'Downloading "{source}": {_without_secrets(text, environment)}'
        note(TaskEvent(type=events.downloading_artifacts().type, display_message=message))

    try:
        fetch(
            _plan(artifact, environment),
            task_dir,
            owner,
            cancelled,
            limits=limits_of(config.options),
            environment=passed_on(config.options, config.metadata_urls),
            progress=progress,
            admit=admit,
        )
    except (FetchFailed, OSError) as error:
        reason = _without_secrets(str(error), environment)
        message = f'cannot download "{source}": {reason}'
        raise ArtifactFailed(events.artifact_failure(message)) from None


def _plan(artifact: Artifact, environment: TaskEnvironment) -> ArtifactPlan:
    try:
        return plan_artifact(artifact, environment, environment.directories.task)
    except InvalidSource:
        raise FetchFailed("the source is not a valid URL") from None
    except ArtifactError as error:
        raise FetchFailed(str(error)) from None


def shown_source(source: str) -> str:
    """A source as events show it: not interpolated, and without the login and query values, which may be secret."""

    def hidden(value: str) -> str:
        return value if _REFERENCE.fullmatch(value) else REDACTED

    source = _LOGIN.sub(lambda login: login[0] if login[0] == "git@" else f"{REDACTED}@", source)
    return _QUERY_VALUE.sub(lambda pair: pair[1] + hidden(pair[2]), source)


def _without_secrets(text: str, environment: TaskEnvironment) -> str:
    """The child never quotes a URL, but a file name or git's output may contain an interpolated secret."""
    secrets = {form for value in environment.secrets.values() for form in (value, quote(value), quote_plus(value))}
    for secret in sorted(secrets, key=len, reverse=True):
        if len(secret) > 3:
            text = text.replace(secret, f"[{REDACTED}]")
    return text


def limits_of(options: Mapping[str, str]) -> Limits:
    """The limits that a node's options set for each artifact."""
    return Limits(
        seconds=ARTIFACT_TIMEOUT.of(options) / 1e9,
        size=ARTIFACT_MAX_MB.of(options) * 10**6,
        files=ARTIFACT_MAX_FILES.of(options),
    )


def passed_on(options: Mapping[str, str], metadata_urls: Mapping[str, str] | None = None) -> dict[str, str]:
    """The environment of a download: the host's metadata service, proxy and CA, and what the operator allows."""
    urls = metadata_urls or {}
    given = {
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": urls.get("aws", ""),
        "GCE_METADATA_HOST": urls.get("gce", "").partition("://")[2],
        "ORCH_SSH_KNOWN_HOSTS": ARTIFACT_KNOWN_HOSTS.of(options),
        CA_VARIABLE: os.environ.get(CA_VARIABLE, ""),
    }
    allowed = {name: os.environ[name] for name in ARTIFACT_VARIABLES.of(options) if name in os.environ}
    return {name: value for name, value in given.items() if value} | allowed | HostProxy.of(os.environ).variables()


def fetch(
    plan: ArtifactPlan,
    task_dir: Path,
    owner: tuple[int, int],
    cancelled: threading.Event,
    *,
    limits: Limits,
    environment: Mapping[str, str],
    progress: Callable[[str], None] = lambda text: None,
    admit: Admit = lambda staged, name: True,
) -> None:
    """Download an artifact to its destination in the task's directory or in `alloc/`. Raises: FetchFailed."""
    root, target = task_dir.parent, Path(os.path.normpath(plan.destination))
    if root not in target.parents:
        raise FetchFailed(ESCAPES)
    with _staging(root, task_dir.name) as staging:
        work = staging / "work"
        work.mkdir()
        made = work / run_child(plan, work, limits, environment, cancelled, progress)
        if not made.resolve().is_relative_to(work.resolve()):
            raise FetchFailed(f"subdirectory {plan.subdir!r} escapes the artifact")
        checked = staging / "checked" / target.relative_to(root)  # at its final depth, for symlinks with `..`
        checked.parent.mkdir(parents=True)
        made.resolve().rename(checked)
        _check_files(checked, staging / "checked", owner)
        for path in (checked, *checked.rglob("*")):
            if not stat.S_ISDIR(path.lstat().st_mode) and not admit(
                path, path.relative_to(staging / "checked").as_posix()
            ):
                path.unlink()
        if os.path.lexists(checked):
            _move_into_place(checked, target, TaskFiles(task_dir))


@contextlib.contextmanager
def _staging(root: Path, task: str) -> Iterator[Path]:
    """A private directory. Its name is fixed, so the next attempt removes what a crashed agent left."""
    name = f".artifact-{task}"
    Confined(root).remove(name)
    (root / name).mkdir(0o700)
    try:
        yield root / name
    finally:
        Confined(root).remove(name)


def _check_files(made: Path, root: Path, owner: tuple[int, int]) -> None:
    """Reject symlinks that leave the allocation, clear setuid and setgid bits, and set the owner."""
    root = root.resolve()
    for path in (made, *made.rglob("*")):
        mode = path.lstat().st_mode
        if stat.S_ISLNK(mode):
            if not Path(os.path.realpath(path)).is_relative_to(root):
                link = f"{path.relative_to(made)} -> {path.readlink()}"
                raise FetchFailed(
                    f"the artifact has a symbolic link that leads outside the allocation directory: {link}"
                )
        elif mode & (stat.S_ISUID | stat.S_ISGID):
            path.chmod(mode & 0o777)
        users.give(path, owner)


def _move_into_place(made: Path, target: Path, files: TaskFiles) -> None:
    try:
        destination = files.destination(target)
        with contextlib.suppress(FileNotFoundError, EscapesDirectory):
            if made.is_file() and stat.S_ISDIR(files.exact.stat(destination).st_mode):
                raise FetchFailed(f'mode is "file", but the destination "{target.name}" is a directory')
        files.exact.move_in(made, destination)
    except EscapesDirectory:
        raise FetchFailed(ESCAPES) from None
