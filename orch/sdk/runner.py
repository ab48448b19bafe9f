"""The program of a Python run's task: fetches the input, installs packages, and runs the script or the calls.

This file is sent with the job and runs in any image, so it imports only the standard library and nothing of orch.
Windows imports it to submit a run, but its nodes offer no `python` driver.
Large data is stored as content-addressed parts; a head blob lists them, or holds small data itself.
"""

from __future__ import annotations

import contextlib
import gc
import hashlib
import importlib
import io
import json
import os
import shutil
import signal
import site
import socket
import subprocess
import sys
import threading
import time
import traceback
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

PART_BYTES = 8 << 20
INLINE_BYTES = 1 << 20
MAX_BYTES = 256 << 20
"""Largest input of a run, and largest result of a call."""
RETRY_SECONDS = 600
UNUSED_SECONDS = 7 * 86400
CALLS_KEY = "orch_calls"
"""The job's metadata key for the number of calls. A script's job does not have the key."""
PRELOADED = ("dataclasses", "logging", "pickle", "platform", "uuid", "multiprocessing.popen_fork")
"""What cloudpickle and `call` need of the standard library."""


def part_name(data: bytes) -> str:
    """The name of a content-addressed blob."""
    return f"part-{hashlib.sha256(data).hexdigest()}"


def split(data: bytes, put: Callable[[str, bytes], object]) -> bytes:
    """Store the parts of large data; returns the head."""
    names = []
    for start in range(0, len(data) if len(data) > INLINE_BYTES else 0, PART_BYTES):
        part = data[start : start + PART_BYTES]
        names.append(part_name(part))
        put(names[-1], part)
    return " ".join([part_name(data), *names]).encode() + b"\n" + (b"" if names else data)


def join(head: bytes, get: Callable[[str], bytes]) -> bytes:
    """The data of a head. Raises: ValueError if it is damaged."""
    line, _, inline = head.partition(b"\n")
    checksum, *names = line.decode("ascii").split(" ")
    data = b"".join(map(get, names)) if names else inline
    if part_name(data) != checksum:
        raise ValueError("the stored data does not match its checksum")
    return data


def connect(connection: socket.socket) -> None:
    """Connect to the task API through a short path, because the full path may be too long for a socket."""
    if sys.platform == "win32":
        raise NotImplementedError
    previous = os.open(".", os.O_RDONLY)
    try:
        os.chdir(os.environ["NOMAD_SECRETS_DIR"])
        connection.connect("api.sock")
    finally:
        os.fchdir(previous)
        os.close(previous)


def exchange(method: str, target: str, body: bytes) -> tuple[int, bytes]:
    """One HTTP/1.0 exchange, without the slow import of `http.client`. Raises: OSError, ValueError."""
    if sys.platform == "win32":
        raise NotImplementedError
    headers = f"Host: localhost\r\nX-Nomad-Token: {os.environ['NOMAD_TOKEN']}\r\nContent-Length: {len(body)}\r\n"
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as response:
        connection.settimeout(60)
        connect(connection)
        connection.sendall(f"{method} {target} HTTP/1.0\r\n{headers}\r\n".encode() + body)
        return read_response(response)


def read_response(response: io.BufferedIOBase) -> tuple[int, bytes]:
    """The status and the body. Raises: ValueError for a response that is cut off or malformed."""
    lines = []
    while (line := response.readline()) != b"\r\n":
        if not line:
            raise ValueError("the connection was closed before the response")
        lines.append(line.lower())
    sizes = [int(one.partition(b":")[2]) for one in lines if one.startswith(b"content-length:")]
    data = response.read(min(max(sizes[0], 0), MAX_BYTES) if sizes else None)
    if sizes and len(data) != sizes[0]:
        raise ValueError("the connection was closed during the response")
    return int(b"".join(lines[:1])[9:12]), data


def request(method: str, path: str, body: bytes = b"") -> bytes:
    """Call the task API, and retry while the servers are unreachable."""
    query = urlencode({"job": os.environ["NOMAD_JOB_ID"], "namespace": os.environ["NOMAD_NAMESPACE"]})
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            status, data = exchange(method, f"{path}?{query}", body)
        except (OSError, ValueError) as error:
            status, data = 503, str(error).encode()
        if status < 300:
            return data
        if (
            status < 500 and status != 403
        ) or time.monotonic() > deadline:  # 403: a follower may not know this task yet
            sys.exit(f"{method} {path} failed: {data.decode(errors='replace')}")
        time.sleep(0.5)


def get(name: str) -> bytes:
    return request("GET", f"/v1/blob/{name}")


def put(name: str, data: bytes) -> None:
    request("PUT", f"/v1/blob/{name}", data)


def lock(path: Path, *, shared: bool = False, wait: bool = True) -> int:
    """Lock a file until the descriptor is closed. Raises: BlockingIOError."""
    if sys.platform == "win32":
        raise NotImplementedError
    import fcntl

    descriptor = os.open(path, os.O_CREAT | os.O_RDWR, 0o600)
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | (0 if wait else fcntl.LOCK_NB))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def evict(cache: Path) -> None:
    """Remove the environments that no task uses, and that none has started with for a week."""
    for used in cache.glob("*.used"):
        with contextlib.suppress(OSError):
            if time.time() - used.stat().st_mtime > UNUSED_SECONDS:
                descriptor = lock(used, wait=False)
                shutil.rmtree(used.with_suffix(".draft"), ignore_errors=True)
                with contextlib.suppress(OSError):
                    shutil.rmtree(used.with_suffix("").rename(used.with_suffix(".draft")))
                os.close(descriptor)


def install(packages: list[str], cache: Path) -> Path:
    """The directory with these packages, installed once for each cache."""
    target = cache / hashlib.sha256(json.dumps([sys.version, sorted(packages)]).encode()).hexdigest()[:24]
    cache.mkdir(parents=True, exist_ok=True)
    os.set_inheritable(lock(target.with_suffix(".used"), shared=True), True)
    target.with_suffix(".used").touch()
    installing = lock(target.with_suffix(".lock"))
    if not target.exists():
        evict(cache)
        draft = target.with_suffix(".draft")
        shutil.rmtree(draft, ignore_errors=True)
        command = [sys.executable, "-m", "pip", "install"]
        if uv := os.environ.get("ORCH_UV") or shutil.which("uv"):
            command = [uv, "pip", "install", "--python", sys.executable, "--no-cache", "--compile-bytecode"]
        print(f"installing {' '.join(packages)}", file=sys.stderr, flush=True)
        environment = {"UV_SYSTEM_CERTS": "1", **os.environ, "TMPDIR": str(cache)}
        if subprocess.call([*command, "--target", str(draft), "--", *packages], stdout=sys.stderr, env=environment):
            sys.exit(f"could not install {' '.join(packages)}: see the installer's output above")
        draft.rename(target)
    os.close(installing)
    return target


def prepend(variable: str, directory: Path) -> None:
    os.environ[variable] = os.pathsep.join(filter(None, [str(directory), os.environ.get(variable)]))


def attempt(function: Callable[..., Any], arguments: bytes, outcome: Path) -> None:
    """In a child process: make one call, and write `R` and the pickled value, or `E` and the traceback."""
    import cloudpickle

    try:
        args, kwargs = cloudpickle.loads(arguments)
        value = function(*args, **kwargs)
        try:
            data = b"R" + cloudpickle.dumps(value)
        except Exception as error:
            raise TypeError(f"the return value cannot be pickled: {error}") from None
        if len(data) > MAX_BYTES:
            raise ValueError(f"the return value has {len(data) >> 20} MiB, and the limit is {MAX_BYTES >> 20} MiB")
    except BaseException as error:
        frames = error.__traceback__ and error.__traceback__.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        print(text, end="", file=sys.stderr)
        data = b"E" + text.encode(errors="replace")
    outcome.write_bytes(data)


def call(function: Callable[..., Any], arguments: bytes, outcome: Path) -> bytes:
    """Make one call in a process of its own, so that a crash costs one attempt. Exits if the task is stopped."""
    if sys.platform == "win32":
        raise NotImplementedError
    import multiprocessing

    outcome.unlink(missing_ok=True)
    child = multiprocessing.get_context("fork").Process(target=attempt, args=(function, arguments, outcome))
    child.start()
    stops: list[int] = []

    def forward(number: int, _: object) -> None:
        stops.append(number)
        if child.pid and child.is_alive():
            os.kill(child.pid, number)

    before = {number: signal.signal(number, forward) for number in (signal.SIGINT, signal.SIGTERM)}
    child.join()
    for number, handler in before.items():
        signal.signal(number, handler)
    if stops:  # what an interrupted call returns or raises is not its result: the replacement task calls it again
        sys.exit(128 + stops[0])
    if child.exitcode == 0 and outcome.exists():
        return outcome.read_bytes()
    hint = "; it may have exceeded the task's memory" if child.exitcode == -signal.SIGKILL else ""
    return f"Ethe process of the call exited with status {child.exitcode}{hint}\n".encode()


def run_calls(plan: dict[str, Any], bundle: zipfile.ZipFile, local: Path, done: set[str]) -> int:
    """Make this worker's share of the calls that have no outcome yet."""
    import cloudpickle

    function = cloudpickle.loads(bundle.read("function"))
    gc.freeze()  # neither the forked calls nor the exit need to scan the imported modules
    gc.enable()
    own = range(int(os.environ["NOMAD_ALLOC_INDEX"]), plan["calls"], plan["workers"])
    for number in own:
        if done & {f"result-{number}", f"error-{number}"}:
            continue
        for _ in range(plan["retries"] + 1):
            if (outcome := call(function, bundle.read(f"calls/{number}"), local / "outcome"))[:1] == b"R":
                break
        name = f"{'result' if outcome[:1] == b'R' else 'error'}-{number}"
        put(name, split(outcome[1:], put))
        done.add(name)
    return int(any(f"error-{number}" in done for number in own))


def fetch(name: str) -> tuple[zipfile.ZipFile, set[str]]:
    """The input, and the names of the job's blobs. For calls, modules are imported while the servers respond."""
    has_calls = f"NOMAD_META_{CALLS_KEY}" in os.environ
    imports = threading.Thread(target=list, args=(map(importlib.import_module, PRELOADED if has_calls else ()),))
    imports.start()
    head = get(name)
    if part_name(head) != name:
        sys.exit("the stored input does not match its checksum")
    bundle = zipfile.ZipFile(io.BytesIO(join(head, get)))
    names = set(json.loads(request("GET", "/v1/blobs")))
    imports.join()
    return bundle, names


def main() -> int:
    gc.disable()  # until the first call: imports make little garbage
    local = Path(os.environ["NOMAD_TASK_DIR"])
    bundle, done = fetch(sys.argv[1])
    plan = json.loads(bundle.read("plan.json"))
    here = "{}.{}".format(*sys.version_info)
    if "calls" in plan and plan["python"] != here:
        sys.exit(
            f"the function was submitted from Python {plan['python']}, but this task has Python {here}, and pickled "
            f"code needs the same version: submit from Python {here}, or pass image='python:{plan['python']}'"
        )
    for entry in bundle.infolist():
        if entry.filename.startswith(("code/", "lib/")):
            Path(bundle.extract(entry, local)).chmod(0o755 if entry.external_attr >> 16 & 0o100 else 0o644)
    (local / "code").mkdir(exist_ok=True)
    os.chdir(local / "code")
    if plan["pip"]:
        is_uploaded = any(one.startswith(".") or one.endswith(".whl") for one in plan["pip"])  # may differ each time
        cache = None if is_uploaded else os.environ.get("ORCH_PYTHON_CACHE")
        packages = install(plan["pip"], Path(cache or local / "packages"))
        sys.path.insert(0, str(packages))
        site.addsitedir(str(packages))
        prepend("PYTHONPATH", packages)
        prepend("PATH", packages / "bin")
    if "script" in plan:
        os.execv(sys.executable, [sys.executable, "--", *plan["script"]])
    sys.path[:0] = [str(local / "lib"), str(local / "code")]
    return run_calls(plan, bundle, local, done)


if __name__ == "__main__":
    sys.exit(main())
