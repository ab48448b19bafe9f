"""Reads `[tool.orch]`, and checks its keys and types against the declared settings."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from types import UnionType
from typing import Any, Final, NamedTuple, get_args, get_origin

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import FunctionSettings, ProgramSettings, described
from orch.model.spec.python.serve_settings import ServeSettings
from orch.sdk.launch.pins import documents
from orch.sdk.launch.project.terms import NO_PROFILE
from orch.sdk.launch.settings.gpu_text import split_gpus

SETTINGS: Final = described(FunctionSettings) | described(ServeSettings) | described(ProgramSettings)
_HINTS: Final = FunctionSettings.__annotations__ | ServeSettings.__annotations__ | ProgramSettings.__annotations__
_PROFILES: Final = "profiles"
_TYPE_NAMES: Final[Mapping[object, str]] = {
    str: "a string",
    int: "a whole number",
    float: "a number",
    bool: "true or false",
    Sequence: "a list",
    Iterable: "a list",
    Mapping: "a table",
}


class Project(NamedTuple):
    """A checked table. The keys of its settings are Python's keywords."""

    path: Path
    defaults: Mapping[str, Any]
    profiles: Mapping[str, Mapping[str, Any]]

    @property
    def directory(self) -> Path:
        return self.path.parent

    def profile(self, name: str) -> Mapping[str, Any]:
        """Raises: BadRequest."""
        if name not in self.profiles:
            known = ", ".join(self.profiles) or f"none yet; add [tool.orch.{_PROFILES}.NAME]"
            raise BadRequest(f'{self.path} has no profile "{name}".{_hint(name, self.profiles)} Its profiles: {known}')
        return self.profiles[name]


def read(path: Path) -> Project | None:
    """None for a file without the table. A mistake in any profile is an error. Raises: BadRequest."""
    tools = documents.table(documents.load(path), "tool")
    if "orch" not in tools:
        return None
    written = _table(tools["orch"], f"{path}, [tool.orch]")
    profiles = {}
    for name, profile in _table(written.pop(_PROFILES, {}), f"{path}, [tool.orch.{_PROFILES}]").items():
        where = f"{path}, [tool.orch.{_PROFILES}.{name}]"
        if name == NO_PROFILE:
            raise BadRequest(f"{where}: -profile {NO_PROFILE} skips the file, so this profile needs another name")
        profiles[name] = _settings(_table(profile, where), where)
    return Project(path, _settings(written, f"{path}, [tool.orch]"), profiles)


def _table(value: object, where: str) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise BadRequest(f"{where}: expected a table, not {value!r:.60}")
    return dict(value)


def _settings(written: Mapping[str, Any], where: str) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    for key, value in written.items():
        name = key.replace("-", "_")
        _check_key(key, name, value, where)
        if name in settings:
            raise BadRequest(f"{where}: {key} is set twice, with a dash and with an underscore")
        settings[name] = value
    if isinstance(settings.get("gpus"), str):
        settings |= _gpus(settings, where)
    for name, value in settings.items():
        _check_type(name, value, where)
    return settings


def _check_key(key: str, name: str, value: object, where: str) -> None:
    if name in SETTINGS and SETTINGS[name].in_project not in (None, "never"):
        return
    by_flag = {about.flag.partition(" ")[0]: own for own, about in SETTINGS.items() if about.in_project != "never"}
    if meant := by_flag.get(name.replace("_", "-")):
        raise BadRequest(f'{where}: unknown key "{key}". Did you mean "{meant}"?')
    if name == "profile":
        raise BadRequest(f'{where}: unknown key "{key}". A profile is a table [tool.orch.{_PROFILES}.NAME]')
    if name in _HINTS:
        raise BadRequest(f"{where}: a project cannot set {key}; pass it to the run itself")
    hint = _hint(name, [_PROFILES, *(own for own, about in SETTINGS.items() if about.in_project != "never")])
    if isinstance(value, dict):
        hint += f" A profile is a table [tool.orch.{_PROFILES}.{key}]"
    raise BadRequest(f'{where}: unknown key "{key}".{hint}')


def _hint(name: str, known: Iterable[str]) -> str:
    from difflib import get_close_matches  # only needed for errors

    return "".join(f' Did you mean "{near}"?' for near in get_close_matches(name, list(known), 1))


def _gpus(settings: Mapping[str, Any], where: str) -> dict[str, Any]:
    """The settings for a text such as `A100:2`."""
    model, number = split_gpus(settings["gpus"])
    try:
        count = float(number)
    except ValueError:
        raise BadRequest(f'{where}: gpus is a number or a string such as "A100:2", not {settings["gpus"]!r}') from None
    if model and settings.get("gpu_model", model) != model:
        raise BadRequest(f"{where}: gpus and gpu_model name different models")
    return {"gpus": count, "gpu_model": model} if model else {"gpus": count}


def _check_type(name: str, value: object, where: str) -> None:
    """No message shows the value, which may be a secret that does not belong there."""
    if name == "secrets" and not (isinstance(value, list) and all("=" not in str(item) for item in value)):
        raise BadRequest(f'{where}: secrets is a list of names without values, such as ["HF_TOKEN"]')
    hint = get_args(_HINTS[name])[0]
    if _has_nul(value):
        raise BadRequest(f"{where}: {name} has a NUL character")
    if _fits(value, hint):
        return
    alternatives = get_args(hint) if isinstance(hint, UnionType) else (hint,)
    kinds = dict.fromkeys(_TYPE_NAMES.get(get_origin(kind) or kind) for kind in alternatives)
    if _TYPE_NAMES[Sequence if isinstance(value, list) else Mapping] in kinds and isinstance(value, list | dict):
        raise BadRequest(f"{where}: an item of {name} has the wrong type")
    raise BadRequest(f"{where}: {name} must be {' or '.join(filter(None, kinds))}")


def _has_nul(value: object) -> bool:
    return any(map(_has_nul, value)) if isinstance(value, list) else isinstance(value, str) and "\0" in value


def _fits(value: object, hint: object) -> bool:
    origin, arguments = get_origin(hint), get_args(hint)
    if isinstance(hint, UnionType):
        return any(_fits(value, alternative) for alternative in arguments)
    if origin in (Sequence, Iterable, tuple):
        return isinstance(value, list) and all(_fits(item, arguments[0]) for item in value)
    if origin is Mapping:
        return isinstance(value, dict) and all(_fits(item, arguments[1]) for item in value.values())
    if hint is Any:
        return isinstance(value, str | int | float)
    return type(value) is hint or (hint is float and type(value) is int)
