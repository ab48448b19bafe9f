"""The `artifact` blocks of a task."""

from __future__ import annotations

from typing import final

from orch.lifecycle import events
from orch.model.job_task import Artifact
from orch.runtime.artifact import ArtifactFailed, download
from orch.runtime.context import SetupFailed, owner_of
from orch.runtime.task_hooks.base import TaskHook


@final
class ArtifactsHook(TaskHook):
    """Downloads each artifact once. A restart of the task finds them in place."""

    _remaining: list[Artifact] | None = None

    def prestart(self) -> None:
        """Download and unpack. After a failure, the next attempt continues with the artifact that failed."""
        context = self.context
        if self._remaining is None:
            self._remaining = [one for one in context.task.artifacts if not context.has_run or self._is_in_memory(one)]
        if not self._remaining:
            return
        context.note(events.downloading_artifacts())
        environment, config = context.environment(), context.shared.config
        while self._remaining:
            artifact = self._remaining[0]
            try:
                download(artifact, environment, config, self._owner(artifact), context.note, context.cancellation)
            except ArtifactFailed as error:
                raise SetupFailed(None if context.cancellation.is_set() else error.event, recoverable=True) from None
            del self._remaining[0]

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
