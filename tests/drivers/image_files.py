"""Builds small images for containers and virtual machines."""

from __future__ import annotations

import hashlib
import io
import json
import shutil
import tarfile
from pathlib import Path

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


# A boot sector that prints READY on the serial port, waits for the power button, prints BYE and powers off.
# Interrupts are off (fa) while it prints: the BIOS flushes its own text to the same port from the timer interrupt.
_PRINT = "ac 84c0 7406 baf803 ee ebf5"
_PROGRAM = f"""
fa fc 31c0 8ed8 be407c {_PRINT}
ba0206 b80001 ef ba0006 fb f4 ed f6c401 74f8
fa be487c {_PRINT}
ba0406 b80020 ef f4 ebfd
"""


def boot_sector() -> bytes:
    code = bytes.fromhex("".join(_PROGRAM.split()))
    assert len(code) <= 0x40
    data = code.ljust(0x40, b"\x90") + b"READY\r\n\0" + b"BYE\r\n\0"
    return data.ljust(510, b"\0") + b"\x55\xaa" + bytes(1 << 20)
