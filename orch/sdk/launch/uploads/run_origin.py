"""What a running run was uploaded from, and which local files belong to it now.

The rules come from the stored upload, never from the task: a task must not choose which local files it gets.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

from orch.common.run_data.transfer import fetch, read_manifest
from orch.core.run_data.manifest import Entry, Kind
from orch.model.errors import BadRequest, Forbidden
from orch.model.run_data.stored import JobKey, split_digests
from orch.sdk.client.sync_client import Client
from orch.sdk.launch import user_cache
from orch.sdk.launch.retries import RETRY_SECONDS
from orch.sdk.launch.transfers import open_store
from orch.sdk.launch.uploads import upload_rules
from orch.sdk.launch.uploads.credentials import CREDENTIALS, is_named_like_credentials, untracked
from orch.sdk.launch.uploads.project_files import Tree, matching_names, survey
from orch.task import layout, receiving
from orch.task.entry import PLAN

if TYPE_CHECKING:
    from orch.task.plan import Plan, UploadRules

CACHE: Final = "run-origins"
_CODE: Final = f"{layout.CODE}/".encode()


@dataclass
class Origin:
    """One allocation's upload, and what this user has added with `orch run -in` since."""

    rules: UploadRules
    files: dict[str, receiving.Known]
    is_gang: bool
    include: list[str] = field(default_factory=list)
    exclude: list[str] = field(default_factory=list)
    other_root: str = ""
    """The ID of a directory that the user has named instead of the uploaded directory."""
    notes: list[str] = field(default_factory=list)
    """What the user has been told of the files that stay behind."""


def file_version(digest: bytes, mode: int) -> str:
    return f"{receiving.PROGRAM if mode & 0o100 else receiving.FILE}:{digest.hex()}"


def load_origin(client: Client, job: JobKey, alloc_id: str) -> Origin:
    """Raises: OrchError, also for a run that takes no files."""
    with suppress(ValueError, TypeError):
        return Origin(**json.loads(user_cache.load(CACHE, alloc_id.encode())))
    with open_store(client, job, RETRY_SECONDS) as remote:
        record = remote.describe().input
        if record is None:
            raise Forbidden(f"this token may not read the upload of run {job[1]}, which needs the read-fs capability")
        entries = read_manifest(remote, record).entries
        stored = next(entry for entry in entries if entry.path == f"{layout.LOCAL}/{PLAN}".encode())
        content = b"".join(map(bytes, fetch(remote, split_digests(stored.chunks))))
    plan: Plan = json.loads(content[stored.offset : stored.offset + stored.size])
    if "upload" not in plan:
        raise BadRequest(f"run {job[1]} was submitted by an older orch, and cannot take files: start a new run")
    if "array" in plan or plan.get("calls", 1) != 1:
        raise BadRequest(
            f"run {job[1]} shares its working directory among items or calls, so it cannot take files; "
            "`orch exec` and `orch shell` enter it as it is"
        )
    files = {
        os.fsdecode(entry.path.removeprefix(_CODE)): _known(entry)
        for entry in entries
        if entry.path.startswith(_CODE) and b".git" not in entry.path.split(b"/")  # orch has made those repositories
    }
    origin = Origin(plan["upload"], files, is_gang=plan.get("nodes", 1) > 1)
    save_origin(alloc_id, origin)
    return origin


def save_origin(alloc_id: str, origin: Origin) -> None:
    user_cache.save(CACHE, alloc_id.encode(), json.dumps(vars(origin)).encode())


def _known(entry: Entry) -> receiving.Known:
    if entry.kind is Kind.DIRECTORY:
        return {"version": receiving.DIRECTORY}
    if entry.kind is Kind.SYMLINK:
        return {"version": f"{receiving.LINK}:{os.fsdecode(entry.target)}"}
    return {"version": file_version(entry.digest, entry.mode), "size": entry.size, "mtime": entry.mtime_ns}


def find_root(origin: Origin, here: Path) -> Path | None:
    """The run's directory, if that is `here` or above. Any other directory would replace the run's files."""
    wanted = origin.other_root or origin.rules["root"]
    return next((path for path in (here, *here.parents) if upload_rules.root_id(path) == wanted), None)


def add_patterns(include: Sequence[str], exclude: Sequence[str], *, into: Origin) -> None:
    """The patterns start at the root. Each replaces an earlier opposite pattern."""
    into.include = [*(old for old in into.include if not {old, f"./{old}"} & {*include, *exclude}), *include]
    into.exclude = [
        *(old for old in into.exclude if not {old, old.removeprefix("./")} & {*include, *exclude}),
        *exclude,
    ]


def present_tree(origin: Origin, root: Path, required: Sequence[str], program: Sequence[Path]) -> Tree:
    """What an upload would have now. An included pattern may match nothing, unless it is `required`.

    As in a new run, the command's `program` travels even if git ignores it. The submitter may be somebody else, so
    only those credential files travel that this user has named. Raises: BadRequest, OSError.
    """
    rules = origin.rules
    is_same = upload_rules.root_id(root) == rules["root"]
    inherited = rules["include"] if is_same else []
    own: Mapping[str, list[str]] = {one: matching_names(root, one, "the included path") for one in origin.include}
    include = [pattern for pattern in inherited if matching_names(root, pattern, "the included path")]
    include += [pattern for pattern, names in own.items() if names or pattern in required]
    exclude = [old for old in rules["exclude"] if old.removeprefix("./") not in origin.include]
    needed = upload_rules.included(root, rules["needed"]) if is_same else []
    tree = survey(
        root,
        (*(root / name for name in needed), *program),
        whole=rules["whole"] or not is_same,
        include=include,
        exclude=[*exclude, *origin.exclude],
        written=rules["written"],
        env_files=[root / name for name in rules["env_files"]],
    )
    tree.unused_excludes = [pattern for pattern in tree.unused_excludes if pattern in origin.exclude]
    suspects = tree.named.difference(*own.values())
    for name in untracked({name: root / name for name in suspects if is_named_like_credentials(name)}):
        del tree.files[name]
        tree.skipped[name] = CREDENTIALS
    return tree
