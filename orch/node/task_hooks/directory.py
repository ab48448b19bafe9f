"""The task directory, with `secrets/` in memory."""

from __future__ import annotations

import logging
from functools import cache
from typing import Final, final

from orch.core.lifecycle import events
from orch.node.task_hooks.base import TaskHook

log: Final = logging.getLogger("orch.runtime")
DEFAULT_SECRETS_MB: Final = 1


@cache
def _warn_of_secrets_on_disk() -> None:
    log.warning("secrets/ directories are on disk: the agent may not mount a tmpfs; give it CAP_SYS_ADMIN")


@final
class DirectoryHook(TaskHook):
    """Creates the task directory. As root it mounts a tmpfs on `secrets/`, since the task may write there too."""

    def prestart(self) -> None:
        """Create what is missing."""
        context = self.context
        directories, resources = context.alloc.directories, context.task.resources
        if not context.directory.exists():
            context.note(events.setup())
        directories.build_task(context.name, None if context.has_own_root else context.owner)
        size = (resources.secrets_mb if resources else 0) or DEFAULT_SECRETS_MB
        try:
            directories.keep_secrets_in_memory(context.name, size)
        except PermissionError:  # root in an unprivileged container
            _warn_of_secrets_on_disk()

    def close(self) -> None:
        """Discard the secrets, in memory or on disk."""
        self.context.alloc.directories.forget_secrets([self.context.name])
