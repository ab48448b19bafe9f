"""What to write in orch in place of the names that users know from Ray, Modal, Dask and `concurrent.futures`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

OF_FUNCTIONS: Final = {
    "remote": "write {0}.submit(...).result() to wait for the value, or {0}.submit(...) to get the job at once",
    **dict.fromkeys(("spawn", "delay", "apply_async"), "write {0}.submit(...), which returns the job"),
    "local": "write {0}(...) to call the function in this process",
    "starmap": "write {0}.map(*zip(*rows)), since map() takes one iterable for each parameter",
    **dict.fromkeys(("for_each", "spawn_map", "imap", "imap_unordered"), "write {0}.map(...), which returns the job"),
    "with_options": "write {0}.options(...)",
    **dict.fromkeys(("result", "results", "get"), "start a call first, as in {0}.submit(...).result()"),
}
"""`{0}` stands for the function's name."""
OF_JOBS: Final = {
    **dict.fromkeys(("get", "compute", "value"), "write result() for the value of a call, or results() for a map"),
    "gather": "write results()",
    "join": 'write wait("complete"), or result() for the value of a call',
    **dict.fromkeys(("cancel", "kill", "terminate"), "write stop()"),
    **dict.fromkeys(("done", "ready"), 'write status() == "dead"; outcome() says how the job has ended'),
    "exception": "write results(return_errors=True), or catch the RemoteError of result()",
}


def missing(owner: str, name: str, advice: Mapping[str, str], *values: str) -> AttributeError:
    """The error for an attribute that `owner` lacks, with advice if the name is a habit."""
    hint = f": {advice[name].format(*values)}" if name in advice else ""
    return AttributeError(f"{owner} has no attribute {name!r}{hint}")
