"""Named data sets and models: `orch.data` and `Cluster.data`."""

from __future__ import annotations

import builtins
import logging
import os
import posixpath
import secrets
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, final

import msgspec

from orch.common.run_data.transfer import read_generation
from orch.core.run_data.data_trees import root_of_output, subtree, tree_entries
from orch.core.run_data.manifest import Entry, FileRole, Kind
from orch.model.errors import BadRequest, Conflict, NotFound, OrchError, UserError
from orch.model.run_data.data_info import DataInfo, DataVersionInfo
from orch.model.run_data.data_refs import DataRef, OutputRef, check_name, parse_source
from orch.model.run_data.owners import UploadOwner, VersionOwner, key_of
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.checkout import decoded
from orch.sdk.launch.downloads.mirror import update_directory
from orch.sdk.launch.downloads.versions import open_version, packed_files
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.settings.nearest_names import suggesting_names
from orch.sdk.launch.transfers import OUTAGE_SECONDS, listed, open_store, parents
from orch.sdk.launch.uploads.data_upload import DataUpload
from orch.task.pasting import shell_command

log: Final = logging.getLogger("orch.sdk")


@final
class NamedData:
    """The named data of a namespace. A reference is `NAME`, `NAME@VERSION` or `NAME@TAG`.

    `NAMESPACE/NAME` is data that another team shares. `Cluster.data` is the same for one cluster.
    Methods raise NotFound for an unknown reference, or another OrchError.
    """

    def __init__(self, connect: Callable[[], Client]) -> None:
        self._connect = connect

    def put(
        self,
        name: str,
        path: str | Path,
        *,
        base: str = "",
        include: Sequence[str | Path] = (),
        anonymous: bool = False,
        disk: int | str | None = None,
    ) -> DataVersionInfo:
        """Upload a directory or a file as the name's next version. Only what the namespace lacks is sent.

        `.git` is left out, and so are untracked credential files, unless `include` has their paths or globs.

        The path `job:JOB:OUTPUT` means an output of a run that has succeeded. With a `base`, the new version also has
        that version's other files. Neither those files nor a run's output pass through this machine. If the base is
        the name itself, the files are added to whichever version is the newest when the upload ends.

        A run imports `s3://BUCKET/PREFIX` or `gs://BUCKET/PREFIX`, with the credentials in this process's environment,
        or with none if `anonymous`. `disk` is the space that this run requests.
        """
        check_name(name)
        if isinstance(include, str | Path):
            raise TypeError(f"include is a list of paths, such as [{str(include)!r}]")
        if include and not Path(path).is_dir():
            raise BadRequest(f"include applies only to a local directory, which {path} is not")
        if isinstance(path, str) and path.startswith(("s3://", "gs://")) and not os.path.lexists(path):
            return self._import(name, path, base=base, anonymous=anonymous, disk=disk)
        if anonymous or disk is not None:
            raise BadRequest("anonymous and disk apply only to an import from s3:// or gs://")
        return self._upload(name, path, base, include)

    def _upload(self, name: str, path: str | Path, base: str, include: Sequence[str | Path] = ()) -> DataVersionInfo:
        output = (
            parse_source(path)
            if isinstance(path, str) and path.startswith("job:") and not os.path.lexists(path)
            else None
        )
        files = DataUpload(None if output else Path(path), include)
        for note in files.notes():
            log.warning("%s", note)
        client = self._connect()
        origin: dict[str, object] = {}
        if isinstance(output, OutputRef):
            origin["Job"] = output.job_id
            files.add_stored(map(_as_new, _output_files(client, output)))
        if base and _means_newest(base, name):
            origin["BaseIsNewest"] = True
        return self._create(client, name, files, base, origin)

    def _create(
        self, client: Client, name: str, files: DataUpload, base: str, origin: Mapping[str, object]
    ) -> DataVersionInfo:
        """Each conflict means that another writer has finished, so the tries need no bound."""
        namespace = client.namespace or "default"
        rejected: builtins.list[str] = []  # an upload keeps its chunks for the next try
        try:
            while True:
                upload = secrets.token_hex(16)
                pinned = self._pinned_base(base) if base else ""
                if pinned:
                    with open_version(client, DataRef.parse(pinned)) as (_, ranks):
                        files.set_base(map(_as_new, tree_entries(ranks)))
                files.store(
                    client, (namespace, key_of(UploadOwner(upload_id=upload))), partial(packed_files, client, name)
                )
                try:
                    request = api.put_data_name(name, {"Upload": upload, "Base": pinned, **origin})
                    return msgspec.convert(request.send(client), DataVersionInfo)
                except UserError as error:
                    rejected.append(upload)
                    may_be_overtaken = isinstance(error, Conflict) and "BaseIsNewest" in origin
                    if not may_be_overtaken or self._pinned_base(base) == pinned:
                        raise
        finally:
            for upload in rejected:
                with suppress(OrchError):  # the servers let such an upload expire
                    api.delete_blobs(namespace=namespace, job=key_of(UploadOwner(upload_id=upload))).send(client)

    def _pinned_base(self, base: str) -> str:
        ref = self.show(base).versions[0].ref
        if DataRef.parse(ref).namespace:
            raise BadRequest(f"{base} is another team's data: download it, and put it with your files")
        return ref

    def _import(self, name: str, url: str, *, base: str, anonymous: bool, disk: int | str | None) -> DataVersionInfo:
        """Without a base the run publishes the version itself, so the import outlasts this process."""
        from orch.sdk.data import bucket_import  # slow, and only an import needs runs

        if base:
            pinned = self._pinned_base(base)  # rejects a wrong base before the import
            base = base if _means_newest(base, name) else pinned
        publish_as = "" if base else name
        run = bucket_import.submit_import(self._connect(), url, publish_as=publish_as, anonymous=anonymous, disk=disk)
        log.warning("Run %s imports %s", run.id, url)
        output = str(OutputRef(run.id, bucket_import.OUTPUT))
        if base:
            finishing = shell_command("orch data put", name, output, base=base)
            log.warning("If you stop waiting, finish with `%s`", finishing)
        bucket_import.follow_import(run)
        if base:
            return self._upload(name, output, base)
        return self.list(job=run.id)[0].versions[0]

    def list(self, *, job: str = "") -> builtins.list[DataInfo]:
        """All names, each with its newest version. With a job's ID, what that job has published."""
        client = self._connect()
        return msgspec.convert(patiently(lambda: api.get_data(job=job or None).send(client)), builtins.list[DataInfo])

    def show(self, ref: str) -> DataInfo:
        """A name with all of its versions, newest first, or with only the version that `ref` names."""
        return msgspec.convert(patiently(lambda: self._send(api.get_data_name, ref)), DataInfo)

    def files(self, ref: str) -> dict[str, int]:
        """The size of each file of a version, by path."""
        with open_version(self._connect(), self._pinned(ref)) as (_, ranks):
            return {decoded(one.path): one.size for one in tree_entries(ranks) if one.kind is not Kind.DIRECTORY}

    def get(self, ref: str, directory: str | Path) -> builtins.list[Path]:
        """Download a version into a directory, and return its files.

        The files of an earlier download of the name are replaced or removed. A local file with other content moves to
        `.orch-kept` beside the directory.
        """
        return [Path(directory) / name for name in self._download(ref, directory)]

    def _download(self, ref: str, directory: str | Path) -> builtins.list[str]:
        """Returns the files' names. The entries are freed before `get` makes a path of each name."""
        pinned = self._pinned(ref)
        namespace = pinned.namespace or self._connect().namespace or "default"
        version = VersionOwner(name=pinned.name, number=pinned.number)
        with open_version(self._connect(), pinned) as (source, ranks):
            by_name = {decoded(entry.path): entry for entry in tree_entries(ranks)}
            names = update_directory(Path(directory), namespace, version, source, by_name, log.warning)
        if others := sorted(_other_files(Path(directory), by_name)):
            log.warning("Warning: %s also has files that are not in %s: %s", directory, ref, listed(others))
        return names

    def tag(self, ref: str, tag: str, *, delete: bool = False) -> None:
        """Point a tag at a version, or with `delete` remove the tag. Jobs that were submitted keep their versions."""
        request = api.delete_data_tag if delete else api.put_data_tag
        self._send(partial(request, tag=tag), ref)

    def note(self, ref: str, text: str | None = None, *, meta: Mapping[str, object] | None = None) -> None:
        """Set a version's note, and keys of its metadata. An empty text or value removes the note or the key."""
        body = {"Note": text, "Meta": {key: str(value) for key, value in (meta or {}).items()}}
        self._send(lambda path: api.put_data_note(path, body), ref)

    def share(self, name: str, namespace: str, *, revoke: bool = False) -> None:
        """Let another team's namespace read all versions of a name, or with `revoke` end that."""
        request = api.delete_data_share if revoke else api.put_data_share
        self._send(partial(request, reader=namespace), name)

    def delete(self, ref: str, *, all: bool = False) -> None:
        """Delete one version, or `all` versions of a name. Raises: Conflict if a version has a tag, or a job uses it.

        Logs the services that can no longer revert, and what still holds the bytes.
        """
        notes = []
        with suppress(OrchError):  # the deletion reports an unknown name, and needs no permission to read
            notes = api.get_data_deletion(str(DataRef.parse(ref))).send(self._connect())
        self._send(partial(api.delete_data_name, all=all), ref)
        for note in notes:
            log.warning("%s", note)

    def _send(self, request: Callable[[str], Any], text: str) -> Any:
        ref, client = DataRef.parse(text), self._connect()
        with suggesting_names(client, ref):
            return request(str(ref)).send(client)

    def _pinned(self, ref: str) -> DataRef:
        return DataRef.parse(self.show(ref).versions[0].ref)


def _means_newest(base: str, name: str) -> bool:
    return DataRef.parse(base)._replace(namespace="") == DataRef(name)


def _output_files(client: Client, output: OutputRef) -> Sequence[Entry]:
    """What the job has written to the output, in its newest generation. Raises: OrchError.

    The servers check that the job has succeeded.
    """
    if output.is_pinned:
        raise BadRequest(f"name the job's last output, without @{output.commit_index}")
    with open_store(client, (client.namespace or "default", output.job_id), OUTAGE_SECONDS) as remote:
        if not (generations := remote.describe().generations):
            raise NotFound(
                f'job "{output.job_id}" has stored no outputs: '
                f"see `{shell_command('orch job outputs -list', output.job_id)}`"
            )
        generation = read_generation(remote, generations[0])
    files = subtree(generation, root_of_output(generation, output.output))
    if not files.file_bytes:
        raise BadRequest(f"the run wrote no data to {output}")
    if uploaded := [decoded(entry.path) for entry in files.of(FileRole.UNCHANGED) if entry.kind is not Kind.DIRECTORY]:
        log.warning("Not in the version, because the run did not write them: %s", listed(uploaded))
    return files.entries


def _as_new(entry: Entry) -> Entry:
    """Without what an entry says about the attempts of its run."""
    return msgspec.structs.replace(entry, uploaded_digest=b"", is_restored=False, creator=0)


def _other_files(directory: Path, names: Collection[str]) -> Iterator[str]:
    """What lies beside a version's files. A loader may prefer such a file, as from an earlier download."""
    above = {parent for name in names for parent in parents(name)}
    for parent in ("", *above):
        with suppress(OSError):
            found = (posixpath.join(parent, path.name) for path in (directory / parent).iterdir())
            yield from (name for name in found if name not in names and name not in above)
