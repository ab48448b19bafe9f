"""The process of `worker_process.py`. Each task imports only its own modules, since a request waits for the imports.

python -m orch.server.api.http.worker_main parse|validate|forecast NICENESS    a packed request in, JSON out
"""

from __future__ import annotations

import gc
import os
import sys
from typing import Final

import msgspec

from orch.common.platform import LINUX
from orch.model.errors import OrchError

SECONDS: Final = 20
"""The CPU time limit of one request."""
MEMORY: Final = 2 << 30
REJECTED: Final = 3
"""The exit code that marks the output as an error message."""


def _parse(data: bytes) -> object:
    from orch.server.api.http.parse_task import ParseRequest, parse

    return parse(msgspec.msgpack.decode(data, type=ParseRequest))  # the codec would import the whole model


def _validate(data: bytes) -> object:
    from orch.server.api.http.validate_task import validate_packed

    return validate_packed(data)


def _forecast(data: bytes) -> object:
    from orch.model.encoding.codec import unpack
    from orch.server.api.forecast_task import ForecastTask, run_forecast

    return run_forecast(unpack(data, ForecastTask))


def _main(task: str, niceness: str) -> int:
    gc.set_threshold(100_000)  # nearly all objects live until the exit
    if sys.platform != "win32":
        import resource

        os.nice(int(niceness))
        resource.setrlimit(resource.RLIMIT_CPU, (SECONDS, SECONDS))
        if LINUX:  # macOS rejects a limit below the address space that its shared libraries reserve
            resource.setrlimit(resource.RLIMIT_AS, (MEMORY, MEMORY))
    work = {"parse": _parse, "validate": _validate, "forecast": _forecast}[task]
    try:
        response, code = msgspec.json.encode(work(sys.stdin.buffer.read())), 0
    except OrchError as error:
        response, code = str(error).encode("utf-8", "replace"), REJECTED
    sys.stdout.buffer.write(response)
    sys.stdout.buffer.flush()
    return code


if __name__ == "__main__":
    os._exit(_main(*sys.argv[1:]))  # the request would also wait for the interpreter's shutdown
