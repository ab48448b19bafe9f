"""All that users can download of a fixture's jobs and named data, so that a later release can be compared with that.

This module uses only what is public. To pin a release's downloads, start that release on the fixture's server directory
and archive, and run the module with that release's SDK:

    python pin_downloads.py ADDRESS TOKEN tests/compat/NAME/downloads.json
"""

import hashlib
import json
import stat
import sys
import tempfile
from functools import partial
from pathlib import Path

import orch


def summary(data):
    return f"{len(data)} bytes, {hashlib.sha256(data).hexdigest()[:16]}"


def described(path):
    if path.is_symlink():
        return f"link to {path.readlink()}"
    if path.is_dir():
        return "directory"
    return summary(path.read_bytes()) + (", executable" if path.stat().st_mode & stat.S_IXUSR else "")


def downloaded(download):
    """What a download writes into an empty directory, by path."""
    with tempfile.TemporaryDirectory() as directory:
        try:
            download(directory)
        except orch.NotFound:
            return {}
        paths = {path.relative_to(directory).as_posix(): path for path in Path(directory).rglob("*")}
        return {name: described(path) for name, path in paths.items() if not name.startswith(".orch")}


def job_downloads(job):
    download = partial(job.download, wait=False)
    yield "outputs", downloaded(download)
    yield "checkpoint", downloaded(partial(download, checkpoint=True))
    yield "edits", downloaded(partial(download, edits=True))
    for generation in job.generations():
        chosen = partial(download, generation=generation.id)
        yield f"outputs of {generation.id}", downloaded(chosen)
        yield f"checkpoint of {generation.id}", downloaded(partial(chosen, checkpoint=True))
    logs = {"stdout": "".join(job.logs()), "stderr": "".join(job.logs(stderr=True))}
    yield "logs", {kind: summary(text.encode()) for kind, text in logs.items() if text}


def downloads(cluster):
    """Each download that has any content, by a name that says what was asked for."""
    rows = cluster.client.get("/v1/jobs").data
    job_ids = [row["ID"] for row in rows if row["Type"] == "batch" and not (row["Periodic"] or row["ParameterizedJob"])]
    job_ids += [row["ID"] for row in cluster.client.get("/v1/history/jobs").data]
    found = {f"{job_id}: {kind}": files for job_id in job_ids for kind, files in job_downloads(cluster.job(job_id))}
    for data in cluster.data.list():
        for version in cluster.data.show(data.ref).versions:
            label = f"{data.ref}@{version.number}"
            found[label] = downloaded(partial(cluster.data.get, label))
    return {name: files for name, files in found.items() if files}


if __name__ == "__main__":
    address, token, target = sys.argv[1:]
    pinned = downloads(orch.Cluster(orch.Client(address, token)))
    Path(target).write_text(json.dumps(pinned, indent=1, sort_keys=True, ensure_ascii=False) + "\n")
