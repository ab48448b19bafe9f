"""The child process: read the request, enter the sandbox, download, verify and unpack."""

from __future__ import annotations

import json
import os
import sys
import urllib.parse
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from orch.common.integrations import host_proxy
from orch.model.spec.tasks.artifact_source import ArtifactPlan
from orch.node.artifacts.fetch import git
from orch.node.artifacts.fetch.checksum import check_sum
from orch.node.artifacts.fetch.sandbox import enter
from orch.node.artifacts.fetch.source import FetchFailed, Limits, Meter, Source, file_name, report, split_options
from orch.node.artifacts.fetch.unpack import BadArchive, is_single, kind_of, unpack, unpack_single
from orch.node.artifacts.fetch.web import Web, headers_for

if TYPE_CHECKING:
    from orch.node.artifacts.fetch.gcs import GCSGetter
    from orch.node.artifacts.fetch.s3 import S3Getter


def main() -> None:
    """Download one artifact."""
    request = json.load(sys.stdin)
    try:
        report(
            result=str(_run(ArtifactPlan(**request["plan"]), Path(request["directory"]), Limits(*request["limits"])))
        )
    except (FetchFailed, BadArchive, host_proxy.InvalidProxy) as error:
        report(error=str(error))
    except OSError as error:
        report(error=f"{error.strerror or error}{f': {error.filename}' if error.filename else ''}")
    except ValueError:  # the URL parser's messages quote the URL
        report(error="the source URL or one of its options is invalid")


def _run(plan: ArtifactPlan, directory: Path, limits: Limits) -> Path:
    """The finished file or directory, relative to `directory`."""
    kind = plan.getter or urllib.parse.urlsplit(plan.url).scheme
    if kind not in ("git", "s3", "gcs", "http", "https"):
        raise FetchFailed(f"orch cannot download from '{kind}' sources")
    headers = {name: ", ".join(values) for name, values in plan.headers.items()}
    trusted = _take_authorities()
    if kind == "git":
        host_keys = git.known_hosts(os.environ)
        directory = enter(directory, limits.size)
        source = split_options(plan.url, git.OPTIONS)
        _reject_checksum(source)
        made = git.clone(
            source, directory, headers=headers, insecure=plan.insecure, host_keys=host_keys, authorities=trusted
        )
    else:
        meter = Meter(limits.size)
        web = Web(insecure=plan.insecure, meter=meter, authorities=trusted)
        getter = _bucket_getter(kind, web, meter)
        directory = enter(directory, limits.size)
        made = _download(plan, headers, directory, web, getter, limits)
    return _select(made, plan).relative_to(directory)


def _take_authorities() -> str:
    """The host's CAs, if a variable adds some. No library gets the variable, since the sandbox hides its file."""
    path = os.environ.pop(host_proxy.CA_VARIABLE, "")
    return host_proxy.authorities({host_proxy.CA_VARIABLE: path}) if path else ""


def _bucket_getter(kind: str, web: Web, meter: Meter) -> S3Getter | GCSGetter | None:
    """obstore is imported only for the sources that need it."""
    if kind == "s3":
        from orch.node.artifacts.fetch.s3 import S3Getter

        return S3Getter(web, meter)
    if kind == "gcs":
        from orch.node.artifacts.fetch.gcs import GCSGetter

        return GCSGetter(web, meter)
    return None


def _download(
    plan: ArtifactPlan,
    headers: Mapping[str, str],
    directory: Path,
    web: Web,
    getter: S3Getter | GCSGetter | None,
    limits: Limits,
) -> Path:
    source = split_options(plan.url, getter.options if getter else ())
    made = directory / "file" / source.name
    if getter is None:
        web.save(source.url, headers, made)
    else:
        made = getter.download(source, made, headers, insecure=plan.insecure)
    if made.is_dir():
        _reject_checksum(source)
        return made
    check_sum(
        made, source.options.get("checksum", ""), lambda url: web.text(url, headers_for(url, source.url, headers))
    )
    return _unpack(made, source, plan.mode, limits)


def _reject_checksum(source: Source) -> None:
    if source.options.get("checksum"):
        raise FetchFailed("a checksum cannot be verified for a directory or repository; remove the option checksum")


def _unpack(file: Path, source: Source, mode: str, limits: Limits) -> Path:
    """The contents of an archive, or else the file itself: alone in mode `file`, in a directory in mode `any`."""
    wanted = source.options.get("archive", "")
    kind = "" if wanted.lower() in ("false", "f", "0") else kind_of(f".{wanted}") or kind_of(source.name)
    target = file.parent.with_name("unpacked")
    if kind and is_single(kind):
        if mode != "file":
            raise FetchFailed(f'a {kind} archive holds one file: set mode = "file"')
        unpack_single(file, kind, target, limits.size)
        return target
    if not kind and mode == "dir":
        raise FetchFailed('mode is "dir", but the artifact is a single file and not an archive')
    if not kind and mode == "file":
        return file
    target.mkdir()
    if kind:
        unpack(file, kind, target, limits.size, limits.files)
    else:
        file.rename(target / file_name(source.options.get("filename") or file.name))
    return target


def _select(made: Path, plan: ArtifactPlan) -> Path:
    """The part after `//` in the source, which may be a glob; in mode `file`, the only file in it."""
    if plan.subdir.strip("/."):
        if ".." in plan.subdir.split("/"):
            raise FetchFailed(f"subdirectory {plan.subdir!r} escapes the artifact")
        exact = made / plan.subdir.strip("/")
        found = [exact] if exact.exists() else list(made.glob(plan.subdir.strip("/")))
        if len(found) != 1:
            problem = "matches several paths in" if found else "not found in"
            raise FetchFailed(f"subdirectory {plan.subdir!r} {problem} the artifact")
        made = found[0]
    if plan.mode == "file" and made.is_dir():
        files = [path for path in made.rglob("*") if not path.is_dir() and ".git" not in path.relative_to(made).parts]
        if len(files) != 1:
            raise FetchFailed(
                f'mode is "file", but the artifact holds {len(files)} files; select one with SOURCE//PATH, '
                'or set mode = "dir"'
            )
        made = files[0]
    return made


if __name__ == "__main__":
    main()
