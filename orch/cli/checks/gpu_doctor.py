"""`orch doctor -gpu`: runs `devices/cuda_check.py` as a batch job through each task driver of a GPU node."""

from __future__ import annotations

import socket
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import suppress
from importlib.resources import files
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from orch.model.errors import OrchError
from orch.model.jobs.state import State

if TYPE_CHECKING:
    from orch.sdk.client.calls import Calls

IMAGE: Final = "docker.io/library/python:3-slim"
DRIVERS: Final = ("raw_exec", "exec", "docker", "podman")
TIMEOUT: Final = 300.0
"""Seconds for one check, including an image pull."""
PLACEMENT_TIMEOUT: Final = 15.0
POLL: Final = 0.2


class Result(NamedTuple):
    """`passed` is None if the check could not run."""

    passed: bool | None
    text: str


def check_gpus(client: Calls, image: str = IMAGE) -> Iterator[Result]:
    """Check this host if it is a GPU node, else the first GPU node. Raises: OrchError."""
    stubs = client.get("/v1/nodes", resources=True).data
    for stub in stubs:
        gpus = (*_gpus(stub, "nvidia"), *_gpus(stub, "amd"))
        for reason, count in Counter(gpu["HealthDescription"] for gpu in gpus if not gpu["Healthy"]).items():
            yield Result(None, f"{count} GPU(s) of node {stub['Name']} get no tasks: {reason}")
    with_cuda = [stub for stub in stubs if _gpus(stub, "nvidia")]
    ready = [
        stub for stub in with_cuda if stub["Status"] == "ready" and any(gpu["Healthy"] for gpu in _gpus(stub, "nvidia"))
    ]
    if not with_cuda and any(_gpus(stub, "amd") for stub in stubs):
        yield Result(None, "the cluster has AMD's GPUs and none of NVIDIA's, so CUDA was not checked")
        return
    if not ready:
        hint = "`orch node status -verbose` shows NVML errors as unique.device_error.nvidia"
        yield Result(False, f"no ready node has a healthy NVIDIA GPU; {hint}")
        return
    stub = min(ready, key=lambda stub: stub["Name"] != socket.gethostname())
    node = client.get(f"/v1/node/{stub['ID']}").data
    for driver in DRIVERS:
        where = f"driver {driver} on node {node['Name']}"
        if not (node["Drivers"].get(driver) or {}).get("Healthy"):
            yield Result(None, f"{where} is not enabled or not healthy, so it was not checked")
            continue
        job = _job(node, driver, image)
        client.register_job(job)
        try:
            passed, detail = _outcome(client, job["ID"])
        finally:
            client.stop_job(job["ID"], purge=True)
        result = {True: "CUDA works with", False: "CUDA fails with", None: "CUDA was not checked with"}[passed]
        yield Result(passed, f"{result} {where}{detail and ': '}{detail}")


def _gpus(node: Mapping[str, Any], vendor: str) -> list[Mapping[str, Any]]:
    groups = node["NodeResources"]["Devices"] or ()
    return [item for group in groups if group["Vendor"] == vendor for item in group["Instances"]]


def _job(node: Mapping[str, Any], driver: str, image: str) -> dict[str, Any]:
    config = {"command": "python3", "args": ["-c", files("orch.devices").joinpath("cuda_check.py").read_text()]}
    task = {
        "Name": "check",
        "Driver": driver,
        "Config": {**config, "image": image} if driver in ("docker", "podman") else config,
        "Resources": {"CPU": 100, "MemoryMB": 1024, "Devices": [{"Name": "nvidia/gpu", "Count": 1}]},
    }
    once = {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}, "ReschedulePolicy": {"Attempts": 0}}
    return {
        "ID": f"orch-doctor-gpu-{driver}-{uuid.uuid4().hex[:8]}",
        "Type": "batch",
        "Priority": 1,
        "NodePool": node["NodePool"],
        "Constraints": [{"LTarget": "${node.unique.id}", "Operand": "=", "RTarget": node["ID"]}],
        "TaskGroups": [{"Name": "check", "Tasks": [task], **once}],
    }


def _outcome(client: Calls, job_id: str) -> tuple[bool | None, str]:
    started = time.monotonic()
    while (waited := time.monotonic() - started) < TIMEOUT:
        state = client.get(f"/v1/state/job/{job_id}").data
        if state["State"] == State.SUCCEEDED:
            return True, ""
        if state["State"] == State.FAILED:
            return False, _failure(client, state)
        if not state["Slots"] and waited > PLACEMENT_TIMEOUT:
            return None, "the node has no free GPU, CPU or memory"
        time.sleep(POLL)
    return False, f"the check did not finish within {TIMEOUT:g} s"


def _failure(client: Calls, state: Mapping[str, Any]) -> str:
    """The program's last line of output, else the job's cause."""
    with suppress(OrchError):
        path = f"/v1/client/fs/logs/{state['Fault']['AllocID']}" if state["Fault"] else ""
        if path and (output := b"".join(client.read(path, task="check", type="stderr", plain=True)).strip()):
            return output.decode(errors="replace").splitlines()[-1]
    return str(state["Cause"])
