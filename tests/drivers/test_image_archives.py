"""Images from `oci-archive:` and `docker-archive:` files, with real docker and podman."""

from __future__ import annotations

import hashlib
import io
import json
import shutil
import tarfile
from pathlib import Path

import pytest

from tests.drivers.test_container_effects import Containers, engine, images, run, started  # noqa: F401

pytestmark = pytest.mark.extended
OCI = "application/vnd.oci.image."


def tar(files: dict[str, bytes]) -> bytes:
    with tarfile.open(fileobj=(data := io.BytesIO()), mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o755
            archive.addfile(entry, io.BytesIO(content))
    return data.getvalue()


def image_archive(form: str, name: str, text: str) -> bytes:
    """An image with a shell and the file `/text`; without a `name` the image has no tag."""
    files: dict[str, bytes] = {}

    def blob(kind: str, content: object) -> dict[str, object]:
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        files[f"blobs/sha256/{(digest := hashlib.sha256(data).hexdigest())}"] = data
        return {"mediaType": OCI + kind, "digest": f"sha256:{digest}", "size": len(data)}

    layer = blob(
        "layer.v1.tar", tar({"bin/sh": Path(shutil.which("busybox") or "").read_bytes(), "text": text.encode()})
    )
    rootfs = {"type": "layers", "diff_ids": [layer["digest"]]}
    config = blob("config.v1+json", {"os": "linux", "architecture": "amd64", "config": {}, "rootfs": rootfs})
    if form == "docker-archive":
        layer_file, config_file = files
        listed = [{"Config": config_file, "Layers": [layer_file], "RepoTags": [name] if name else None}]
        return tar({**files, "manifest.json": json.dumps(listed).encode()})
    manifest = blob("manifest.v1+json", {"schemaVersion": 2, "config": config, "layers": [layer]})
    manifest["annotations"] = {"org.opencontainers.image.ref.name": name} if name else {}
    index = json.dumps({"schemaVersion": 2, "manifests": [manifest]}).encode()
    return tar({**files, "index.json": index, "oci-layout": b'{"imageLayoutVersion": "1.0.0"}'})


@pytest.mark.parametrize("name", ["localhost/own:1", ""])
@pytest.mark.parametrize("form", ["oci-archive", "docker-archive"])
def test_the_archive_runs(run: Containers, form: str, name: str) -> None:  # noqa: F811
    """A second archive with the same tag must run its own content."""
    if (run.name, form) == ("docker", "oci-archive"):
        pytest.skip("Docker loads OCI archives only with the containerd image store")
    running = run.start({}, "true")
    for text in ("first", "second"):
        run.driver.destroy_task(running.handle)
        Path(running.task.task_dir, "local/image.tar").write_bytes(image_archive(form, name, f"{text}\n"))
        running.task.config.update(started({"image": f"{form}:local/image.tar"}, "read a </text; echo $a"))  # type: ignore[attr-defined]
        running.handle = run.driver.start_task(running.task)
        running.says(text)
