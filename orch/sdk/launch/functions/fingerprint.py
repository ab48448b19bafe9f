"""Tells whether a kept worker still has what a new run of the function would get.

The fingerprint is a digest of all that such a run would upload or ask for, apart from the call's arguments: the pickled
function with its globals, the own modules, the files, the settings, the secrets and the versions of named data. It is
taken again for each call, from the same sources as the upload, so no kind of edit needs a rule of its own. Only the
`CodeDigest` is kept between calls, for as long as a watch sees no change (`code_watch.py`).
"""

from __future__ import annotations

import functools
import hashlib
import json
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from orch.common.imported_files import SourceFile
from orch.core.run_data.chunks import digest_of
from orch.model.errors import BadRequest, NotFound
from orch.model.run_data.data_refs import DataRef
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.functions.bundle import Bundle
from orch.sdk.launch.pins.packages import packages_of
from orch.sdk.launch.settings.run_data_settings import DataSettings
from orch.sdk.launch.settings.run_options import RunOptions
from orch.sdk.launch.uploads.kept_surveys import from_survey
from orch.sdk.launch.uploads.project_files import Stamp, Tree, stamp_of, survey
from orch.sdk.launch.uploads.upload import Files, sources_in_tree, without_sources
from orch.sdk.launch.uploads.upload_index import is_settled
from orch.task.calls import program, withheld

_IGNORED: Final = ("lib/cloudpickle/", f"lib/{program.DIRECTORY}/sources")
"""Each program reads cloudpickle once. `sources` has the lines for tracebacks, of code that is compared as a pickle."""
_WITH_FILES: Final = ("include", "pip", "requirements")
"""The settings that can upload files without a working directory."""
_READ_AT_START: Final = (*_WITH_FILES, "working_dir", "project", "inputs", "secrets", "env", "env_file")
"""The settings with which a job depends on more than the program's own objects."""
_digests: Final[dict[str, tuple[Stamp, str]]] = {}
"""By path. An unchanged file costs one `stat` for each call."""


class CodeDigest(NamedTuple):
    """What a fingerprint needs of a bundle."""

    digest: str
    sources: frozenset[str]
    """The files of the working directory that the bundle replaces."""
    script: str


def code_digest(run: RunOptions, bundle: Bundle) -> CodeDigest:
    """`run` has the values that were withheld from the bundle. Raises: BadRequest."""
    with _reading_files():
        entries = list(_entries(bundle.entries))
    facts = [bundle.paths, bundle.loads, entries, run.variables.secrets.get(withheld.VARIABLE)]
    return CodeDigest(_digest(facts), frozenset(sources_in_tree(bundle.entries)), bundle.script)


def fingerprint(run: RunOptions, code: CodeDigest, client: Client) -> str:
    """Equal for two calls only if one worker may make both. Raises: BadRequest, OrchError."""
    secrets = {name: value for name, value in run.variables.secrets.items() if name != withheld.VARIABLE}
    variables = run.variables._replace(secrets=secrets)
    with _reading_files():
        project = list(_project(run, code))
    return _digest([settings_key(run.settings, client), variables, code.digest, project, list(_versions(run, client))])


@contextmanager
def _reading_files() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BadRequest(f"cannot upload {error.filename}: {error.strerror}; omit the file with exclude=") from None


def _digest(facts: object) -> str:
    return hashlib.sha256(json.dumps(facts, default=_plain).encode()).hexdigest()


def depends_only_on_objects(settings: Mapping[str, object]) -> bool:
    """Whether the fingerprint stays as it is for as long as the `CodeDigest` does."""
    return not any(map(settings.get, _READ_AT_START))


def settings_key(settings: Mapping[str, object], client: Client) -> str:
    """Equal for the copies of a function that may share a worker."""
    # The bundle has the set-up, and the client stands for the cluster.
    others = {name: value for name, value in sorted(settings.items()) if name not in ("setup", "cluster")}
    return json.dumps([client.address, client.token, client.namespace, client.region, others], default=_plain)


def _plain(value: object) -> object:
    """A setting's value that JSON lacks. A job's handle counts by its ID, because its text shows the job's state."""
    if isinstance(value, Mapping):
        return dict(value)
    return getattr(value, "id", None) or repr(value)


def _entries(entries: Files) -> Iterator[tuple[str, str]]:
    for name, content in sorted(entries.items()):
        if isinstance(content, Path):
            yield name, _file_digest(str(content), stamp_of(content.stat()))
        elif isinstance(content, SourceFile):
            yield name, _source_digest(content)
        elif not name.startswith(_IGNORED):
            yield name, digest_of(content).hex()


@functools.lru_cache(maxsize=10_000)
def _source_digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _file_digest(path: str, stamp: Stamp) -> str:
    """Of the file's mode and content, so that saving a file without a change keeps the worker."""
    known_stamp, digest = _digests.get(path, (None, ""))
    if known_stamp == stamp:
        return digest
    now = time.time_ns()
    with Path(path).open("rb") as file:
        digest = f"{os.fstat(file.fileno()).st_mode} {hashlib.file_digest(file, 'sha256').hexdigest()}"
    if is_settled(stamp, now):  # or a second write within the file system's tick would go unnoticed
        _digests[path] = (stamp, digest)
    return digest


def _project(run: RunOptions, code: CodeDigest) -> Iterator[object]:
    """The packages to install, and the uploaded files apart from the code that the caller has loaded."""
    settings = run.settings
    if not (run.uploads_directory or any(settings.get(name) for name in _WITH_FILES)):
        return
    root = run.root
    packages = packages_of(root, settings, None, run.variables.known_values)
    yield packages.pip, packages.requirements, packages.project, packages.pins
    yield from _entries(packages.outside)
    inputs = [given.path for given in DataSettings.of(settings, root).inputs]
    needed, include = tuple(packages.paths), tuple(settings.get("include", ()))
    exclude = (*settings.get("exclude", ()), *(f"./{path}" for path in inputs))
    scan = functools.partial(survey, root, needed, whole=run.uploads_directory, include=include, exclude=exclude)
    digest = functools.partial(_tree_digest, code=code)
    # A new match of a glob, or a new path that the run needs, may lie in a directory that the tree lacks.
    is_all_known = all(os.path.lexists(root / path) for path in (*needed, *include))
    if is_all_known:
        key = (root, needed, run.uploads_directory, include, exclude, code.sources, code.script)
        yield from_survey(key, scan, digest)
    else:
        yield digest(scan())


def _tree_digest(tree: Tree, code: CodeDigest) -> str:
    tree = without_sources(tree, code.sources)
    script = code.script.removeprefix("code/")  # its code is in the function's pickle
    digests = {}
    for name, stamp in tree.files.items():
        if name != script:
            with suppress(FileNotFoundError):  # such as an editor's temporary file
                digests[name] = _file_digest(f"{tree.root}/{name}", stamp)
    return _digest([sorted(digests.items()), sorted(tree.directories), sorted(tree.links.items())])


def _versions(run: RunOptions, client: Client) -> Iterator[object]:
    """The version that each input without a number means now. Each such input costs a request."""
    if not run.settings.get("inputs"):
        return
    namespace = run.job.get("namespace") or client.namespace or "default"
    for given in DataSettings.of(run.settings, run.root).inputs:
        if isinstance(given.source, DataRef) and not given.source.is_pinned:
            with suppress(NotFound):  # the start of the run reports an unknown name, with advice
                versions = api.get_data_name(str(given.source), namespace=namespace).send(client)["Versions"] or []
                yield [(version["Number"], version["Time"]) for version in versions[:1]]
