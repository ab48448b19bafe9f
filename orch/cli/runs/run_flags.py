"""The flags of `orch run`, `orch shell` and `orch serve`, which follow from a run's declared settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, cast

from orch.cli.command import Call
from orch.cli.failure import Failure
from orch.cli.flags import Flag
from orch.cli.lookup import locate_job
from orch.model.jobs.setting import RunKind, Setting, Syntax
from orch.model.lang.durations import parse_duration
from orch.model.spec.python.day_durations import without_days
from orch.model.spec.python.run_settings import (
    ArraySettings,
    ProgramSettings,
    RunSettings,
    described,
)
from orch.sdk.launch.settings.gpu_text import split_gpus

_DEFAULTS: Final[Mapping[Syntax, object]] = {"text": "", "number": "", "integer": 0, "switch": False}
"""A flag of any other syntax is repeatable."""
_MORE_FORMS: Final = {
    "env": " A name alone passes this shell's value as a secret.",
    "gpus": " A100:2 also names the model, and A100,H100:2 takes either model.",
}
"""What a flag accepts beyond its keyword in Python."""


def _flag(about: Setting, kind: RunKind) -> Flag:
    name, _, placeholder = about.flag.partition(" ")
    help = about.help_for.get(kind, about.help)
    if about.syntax not in _DEFAULTS:
        help += " Repeatable."
    help += _MORE_FORMS.get(name, "")
    flag = Flag(name, help, _DEFAULTS.get(about.syntax, ()), placeholder)
    return flag if about.section is None else flag._replace(section=about.section)


def flags_of(settings: type, kind: RunKind = "script") -> dict[str, tuple[Flag, Syntax]]:
    """The flags of the declared settings that this kind of run takes, by the settings' names."""
    flags = {}
    for name, about in described(settings).items():
        if about.flag and kind not in about.not_for:
            flags[name] = (_flag(about, kind), about.syntax)
    return flags


_SETTINGS: Final = flags_of(ProgramSettings)
RDMA: Final = Flag("rdma", "Give each node's task the InfiniBand adapters.", section="Several nodes")
ARRAY_FLAGS: Final = tuple(_SETTINGS[name][0] for name in ArraySettings.__annotations__)
PROGRAM_FLAGS: Final = tuple(
    _SETTINGS[name][0] for name in ("root", "keep_on_failure", "cron", "time_zone", "slurm_ignore")
)


def common_flags(kind: RunKind) -> tuple[Flag, ...]:
    """The flags of `RunSettings` for this kind of run, and the flags that stand for no setting of their own."""
    declared = [flag for flag, _ in flags_of(RunSettings, kind).values()]
    return (*declared, RDMA)


RUN_FLAGS: Final = common_flags("script")


def settings_of(call: Call, flags: Mapping[str, tuple[Flag, Syntax]] = _SETTINGS) -> ProgramSettings:
    """The settings that the given flags stand for, on the command's cluster. Raises: Failure."""
    from orch.model.spec.python.builders import Device
    from orch.sdk.cluster import Cluster

    given = {name: _value(call, flag, syntax) for name, (flag, syntax) in flags.items() if call.has(flag.name)}
    settings = cast(ProgramSettings, given)
    model = split_gpus(call.text("gpus"))[0] if call.has("gpus") else ""
    if model and settings.setdefault("gpu_model", model) != model:
        raise Failure("-gpus and -gpu-model name different models: pass one of them")
    if given.get("resume"):
        settings["resume"] = _earlier_run(call, call.text("resume"), "resume from")
    if call.has("after"):
        settings["after"] = [_earlier_run(call, prefix, "wait for") for prefix in call.texts("after")]
    if call.on("rdma"):
        settings["devices"] = [Device("rdma")]
    settings["cluster"] = Cluster(call.client)
    return settings


def show_as_flags(call: Call, settings: Mapping[str, Any]) -> None:
    """What a command does around its run follows the flags, to which a project and a Slurm script add."""
    flags = dict(call.parsed.flags)
    for name, flag in (("outputs", "output"), ("ports", "port"), ("publish", "publish")):
        if values := settings.get(name):
            flags[flag] = tuple(map(str, values))
    if checkpoint := settings.get("checkpoint"):
        flags["checkpoint"] = str(checkpoint)
    if memory := settings.get("memory"):
        flags["memory"] = f"{memory}MiB" if isinstance(memory, int) else memory
    call.parsed = call.parsed._replace(flags=flags)


def _variable(text: str) -> tuple[str, str | None]:
    """The name of an `-env`, and its value if the flag has a value."""
    name, equals, value = text.partition("=")
    return name, value if equals else None


def _duration(flag: str, text: str) -> str:
    try:
        parse_duration(without_days(text) or "0")
    except ValueError:
        raise Failure(f'invalid value "{text}" for flag -{flag}: expected a duration such as 90m, 12h or 2d') from None
    return without_days(text)


def _value(call: Call, declared: Flag, syntax: Syntax) -> object:
    flag = declared.name

    def invalid(text: str, expected: str) -> Failure:
        return Failure(f'invalid value "{text}" for flag -{flag}: expected {expected}')

    match syntax:
        case "text" if declared.value == "duration":
            return _duration(flag, call.text(flag))
        case "number":
            try:
                return float(split_gpus(call.text(flag))[1] if flag == "gpus" else call.text(flag))
            except ValueError:
                expected = "a number, or MODEL:N such as A100:2" if flag == "gpus" else "a number"
                raise invalid(call.text(flag), expected) from None
        case "pairs" if flag == "env":
            return dict(map(_variable, call.texts(flag)))
        case "pairs":
            if wrong := [pair for pair in call.texts(flag) if "=" not in pair]:
                raise invalid(wrong[0], "name=value")
            return dict(pair.split("=", 1) for pair in call.texts(flag))
        case "exit codes":
            if wrong := [code for code in call.texts(flag) if not code.isdecimal()]:
                raise invalid(wrong[0], "an exit code")
            return [int(code) for code in call.texts(flag)]
    return call.parsed.flags[flag]


def _earlier_run(call: Call, prefix: str, action: str) -> str:
    try:
        job = locate_job(call, prefix)
    except Failure as failure:
        raise Failure(f"Error: cannot {action} job {prefix!r}: {str(failure).removeprefix('Error: ')}") from None
    call.client.history = False  # the earlier run may be in history, but the new run is not
    return job.id
