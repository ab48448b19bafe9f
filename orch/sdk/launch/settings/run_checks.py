"""Checks a run's settings where they are written, before anything is uploaded."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path
from typing import Final

from orch.model.allocs.stopping import RUN_KILL_TIMEOUT
from orch.model.spec.files.durations import parse_duration
from orch.model.spec.python.day_durations import without_days
from orch.model.spec.python.run_settings import RunSettings
from orch.model.spec.schema import SCHEMA
from orch.model.values import SECOND
from orch.sdk.launch.settings.run_inputs import Volume
from orch.sdk.launch.settings.run_names import check_name

_ADVICE: Final = {
    "gang": "nodes=N runs a gang",
    "ray_driver": "ray=True gives the run a Ray cluster of its own",
    "gpu": "write gpus=1",
    "volume": 'write volumes=["NAME:/PATH"]',
    "output": 'write outputs=["PATH"]',
    "input": 'write inputs=["NAME:DIR"]',
    "port": "write ports=[8888]",
}
_LIST_EXAMPLES: Final = {
    "secrets": "HF_TOKEN",
    "volumes": "data:/data",
    "outputs": "out/",
    "scratch": "tmp/",
    "inputs": "corpus:data",
    "publish": "model:out",
    "constraints": "host!=gpu-3",
    "extras": "cuda",
    "groups": "train",
    "include": "data/",
    "exclude": "data/",
}
_SIGNAL: Final = re.compile(
    "SIG(ABRT|ALRM|BREAK|BUS|CHLD|CLD|CONT|EMT|FPE|HUP|ILL|INFO|INT|IO|IOT|KILL|PIPE|POLL|PROF|PWR|QUIT|SEGV|STKFLT"
    "|STOP|SYS|TERM|TRAP|TSTP|TTIN|TTOU|URG|USR1|USR2|VTALRM|WINCH|XCPU|XFSZ)"
)
"""The signals of every system that a node can have, which need not be the caller's system."""


def check_settings(settings: RunSettings, declared: type) -> None:
    """`declared` has the allowed settings. The job's builders check the values that they receive. Raises: TypeError."""
    known = [*declared.__annotations__, *SCHEMA["Task"].by_hcl]
    for name, value in settings.items():
        if name in _ADVICE:
            raise TypeError(f'a run has no setting "{name}": {_ADVICE[name]}')
        if name not in known:
            from difflib import get_close_matches  # only needed for errors

            hint = "".join(f' Did you mean "{near}"?' for near in get_close_matches(name, known, 1, 0.75))
            raise TypeError(f'a run has no setting "{name}".{hint}')
        is_single = isinstance(value, str | Path) or (name != "secrets" and isinstance(value, Mapping))
        if name in _LIST_EXAMPLES and is_single:
            raise TypeError(f'{name} is a list: write {name}=["{_LIST_EXAMPLES[name]}"]')
    _check_values(settings)
    check_name(settings.get("name"))
    _check_signal(settings.get("kill_signal"))


def _check_values(settings: RunSettings) -> None:
    if isinstance(pip := settings.get("pip"), str):
        raise TypeError(f"pip is a list of requirements: write pip=[{pip!r}]")
    resume = settings.get("resume")
    if resume == "" or not isinstance(getattr(resume, "id", resume), str | None):
        raise TypeError(f"resume is an earlier run or its job ID, not {resume!r}")
    generation = settings.get("generation")
    if generation is not None and not (resume and generation and isinstance(generation, str)):
        raise TypeError("generation is the ID of a generation of the run that resume names: see `orch job generations`")
    ports = settings.get("ports", ())
    if isinstance(ports, int | str) or not all(map(_is_port, ports)):
        raise TypeError(f'ports are numbers up to 65535 or labels, such as [8888, "web"], not {ports!r}')
    nodes = settings.get("nodes")
    if nodes is not None and (type(nodes) is not int or nodes < 1):
        raise TypeError(f"nodes is a whole number from 1, not {nodes!r}")
    network = settings.get("network", "")
    if network not in ("", "host", "bridge") or (network == "bridge" and (nodes or settings.get("ray"))):
        raise TypeError(f'network is "host", or without nodes and ray "bridge", not {network!r}')
    retries = settings.get("retries", 0)
    if not isinstance(retries, int) or retries < 0:
        raise TypeError(f"retries is a whole number from 0, not {retries!r}")
    for text in settings.get("volumes", ()):
        Volume.parse(text)
    for name, entries in (("inputs", settings.get("inputs", ())), ("publish", settings.get("publish", ()))):
        if not all(isinstance(entry, str) for entry in entries):
            raise TypeError(f'{name} is a list of strings: write {name}=["{_LIST_EXAMPLES[name]}"]')


def item_stop(settings: RunSettings) -> tuple[str, float]:
    """`Plan.stop`: how a node would stop the run. Raises: TypeError."""
    name = str(settings.get("kill_signal") or "SIGINT")
    grace = settings.get("kill_timeout") or timedelta(seconds=RUN_KILL_TIMEOUT / SECOND)
    try:
        seconds = (
            grace.total_seconds() if isinstance(grace, timedelta) else parse_duration(without_days(str(grace))) / SECOND
        )
    except ValueError:
        raise TypeError(f'kill_timeout is a duration such as "30s", not {grace!r:.60}') from None
    return "SIG" + name.upper().removeprefix("SIG"), seconds


def timeout_seconds(timeout: float | str | timedelta | None, name: str = "timeout") -> float | None:
    """The limit for one attempt of a call or an item, or the value of another such setting. Raises: TypeError."""
    if timeout is None:
        return None
    try:
        if isinstance(timeout, timedelta):
            seconds = timeout.total_seconds()
        else:
            seconds = parse_duration(without_days(timeout)) / SECOND if isinstance(timeout, str) else float(timeout)
    except TypeError, ValueError:
        seconds = 0
    if not 0 < seconds < math.inf:
        raise TypeError(f'{name} is a positive number of seconds or a string such as "10m", not {timeout!r}')
    return seconds


def _check_signal(name: object) -> None:
    """A run with another signal would wait forever for a node that can send it."""
    if not name or _SIGNAL.fullmatch(str(name)) or "${" in str(name):
        return
    full = "SIG" + str(name).upper().removeprefix("SIG")
    advice = f"write {full}" if _SIGNAL.fullmatch(full) else "use a name such as SIGTERM, SIGINT or SIGUSR1"
    raise TypeError(f"the kill signal {name!r} is not the name of a signal: {advice}")


def _is_port(port: object) -> bool:
    text = str(port)
    return 0 < int(text) < 65536 if re.fullmatch(r"[0-9]{1,5}", text) else bool(re.fullmatch(r"[A-Za-z]\w{0,63}", text))
