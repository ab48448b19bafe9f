"""A run's `inputs` and `publish`, whose paths are in the working directory, as fields of its task."""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

from orch.model.errors import BadRequest, Forbidden
from orch.model.run_data.data_refs import ITEMS, DataRef, Input, Publish
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.settings.nearest_names import suggesting_names
from orch.sdk.launch.settings.run_inputs import declared_name
from orch.sdk.launch.transfers import listed
from orch.sdk.launch.uploads.git_state import git_names
from orch.sdk.launch.uploads.project_files import PLACEHOLDERS

log: Final = logging.getLogger("orch.sdk")
MAX_SEARCHED: Final = 10_000
"""Files of a local data set that are searched for scripts."""


class DataSettings(NamedTuple):
    """The paths are normalized names below the working directory."""

    inputs: tuple[Input, ...]
    published: tuple[Publish, ...]

    @classmethod
    def of(cls, settings: Mapping[str, Any], root: Path) -> DataSettings:
        """Raises: BadRequest."""
        inputs = map(Input.parse, settings.get("inputs", ()))
        published = list(map(Publish.parse, settings.get("publish", ())))
        for given in published:
            if given.path.endswith(":fresh"):  # or the run would fail only at its end, for lack of that directory
                raise BadRequest(f"remove :fresh from {given}: a version has only what its run wrote")
            if ".git" in Path(given.path).parts:
                raise BadRequest(f"cannot publish {given}, because no version holds .git: name another directory")
        return cls(
            tuple(one._replace(path=_below(root, one.path, "the input's directory")) for one in inputs),
            tuple(one._replace(path=_below(root, one.path, "the published path")) for one in published),
        )

    def fields(self, code: str, *, is_array: bool) -> dict[str, list[str]]:
        """For the task's `orch` block. `code` is the working directory in the task's directory."""
        top = ITEMS if is_array else f"{code}/"
        return {
            "inputs": [str(one._replace(path=f"{code}/{one.path}")) for one in self.inputs],
            "publish": [str(one._replace(path=top + one.path)) for one in self.published],
        }

    def hidden_paths(self, root: Path, needed: Collection[Path]) -> list[str]:
        """The local paths that the run does not see, which therefore need no upload. Raises: BadRequest."""
        for given in self.inputs:
            if hidden := [path for path in needed if path.is_relative_to(root / given.path)]:
                raise BadRequest(
                    f"the input {given} would replace {hidden[0].relative_to(root).as_posix()}, which the run needs: "
                    "give the input another directory"
                )
            if code := _project_files(root, given.path):
                log.warning(
                    "Warning: the input %s hides these files of the project from the run: %s. "
                    "To keep them, give the input another directory",
                    given,
                    listed(code),
                )
        return [one.path for one in self.inputs if os.path.lexists(root / one.path)]

    def check_names(self, client: Client, namespace: str) -> None:
        """Reject an unknown name before the upload. The registration checks all inputs again. Raises: NotFound."""
        for given in self.inputs:
            if isinstance(given.source, DataRef):
                with suppress(Forbidden), suggesting_names(client, given.source, namespace):
                    api.get_data_name(str(given.source), namespace=namespace).send(client)


def _project_files(root: Path, path: str) -> list[str]:
    """The files below the path that git tracks. Without a repository, only scripts count, and not local data."""
    if not os.path.lexists(root / path):
        return []
    tracked = git_names(root, "--literal-pathspecs", "ls-files", "-z", "--", path)
    if tracked is not None:
        return [name for name in map(os.fsdecode, tracked) if not name.endswith(PLACEHOLDERS)]
    found = islice((root / path).rglob("*"), MAX_SEARCHED)
    return sorted(file.relative_to(root).as_posix() for file in found if file.suffix in (".py", ".sh"))


def _below(root: Path, path: str, what: str) -> str:
    name = declared_name(root, path, what)
    if name == ".":
        raise BadRequest(f"{what} must be inside the working directory, such as data/, and not that directory itself")
    return name
