"""The `artifact` blocks of a task."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import final

from orch.core.lifecycle import events
from orch.model.jobs.job import SERVICE, SYSTEM
from orch.model.jobs.task import Artifact
from orch.node.artifacts.artifact import ArtifactFailed, download, shown_source
from orch.node.artifacts.artifact_record import ArtifactRecord
from orch.node.state.context import SetupFailed, owner_of
from orch.node.task_hooks.base import TaskHook


@final
class ArtifactsHook(TaskHook):
    """Downloads each artifact once. A restart of the task finds them in place, and checks them after a reboot."""

    _remaining: list[int] | None = None
    """The positions of the artifacts to download."""
    _doubtful: Sequence[int] = ()
    """The positions of the artifacts to repair."""

    def prestart(self) -> None:
        """Download and unpack. After a failure, the next attempt continues with the artifact that failed."""
        context, artifacts = self.context, self.context.task.artifacts
        if not artifacts or (self._remaining == [] and not self._doubtful):
            return
        record = ArtifactRecord(context.alloc.directories.root, context.name)
        if self._remaining is None:
            whole = [at for at, one in enumerate(artifacts) if not context.has_run or self._is_in_memory(one)]
            if context.has_rebooted and len(whole) < len(artifacts):
                doubtful = record.damaged() if record.is_known else set(range(len(artifacts)))
                self._doubtful = sorted(doubtful.difference(whole))
            self._remaining = whole
        for position in self._doubtful:
            if self._repair(position, record):
                self._doubtful = [other for other in self._doubtful if other != position]
        if self._remaining:
            context.note(events.downloading_artifacts())
        while self._remaining:
            self._download(self._remaining[0], record, is_repair=False)
            del self._remaining[0]

    def _repair(self, position: int, record: ArtifactRecord) -> bool:
        """Returns whether the artifact is whole. Raises: SetupFailed if the task must not start without the repair."""
        context = self.context
        source = shown_source(context.task.artifacts[position].getter_source)
        finding = "has damaged files" if record.is_known else "may have damaged files"
        context.note(events.setup(f'After the reboot, the artifact "{source}" {finding}: downloading it again'))
        try:
            self._download(position, record, is_repair=True)
        except SetupFailed as failure:
            if failure.event is None or record.is_known or context.alloc.job.type not in (SERVICE, SYSTEM):
                raise
            context.note(events.setup(f"The task starts with the files on the node: {failure.event.display_message}"))
            return False
        return True

    def _download(self, position: int, record: ArtifactRecord, *, is_repair: bool) -> None:
        """A record that was never stored stays unknown: a repair does not learn about all files."""
        context = self.context
        artifact, config = context.task.artifacts[position], context.shared.config
        admit = partial(record.admit, position, is_repair=is_repair)
        owner = self._owner(artifact)
        try:
            download(artifact, context.environment(), config, owner, context.note, context.cancellation, admit)
        except ArtifactFailed as error:
            raise SetupFailed(None if context.cancellation.is_set() else error.event, recoverable=True) from None
        if record.is_known or not context.has_run:
            record.store()

    def restore(self) -> None:
        """A running task has all its artifacts."""
        self._remaining = []

    def _is_in_memory(self, artifact: Artifact) -> bool:
        """Whether the destination is on the secrets tmpfs, which a reboot of the host empties."""
        environment = self.context.environment()
        path, _ = environment.host_path(artifact.relative_dest, inside=True)
        return f"{path}/".startswith(f"{environment.directories.secrets}/")

    def _owner(self, artifact: Artifact) -> tuple[int, int]:
        """The task's user with `chown`, else the agent's. A task that runs as `nobody` always owns its artifacts."""
        user = self.context.effective_user
        return owner_of(user if artifact.chown or user == "nobody" else "")
