"""Turns the settings of an array into those of an ordinary run, whose tasks are the array's workers."""

from __future__ import annotations

import io
import itertools
import logging
import math
import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import ArraySettings, Duration, ProgramSettings, RunSettings, rejected_by
from orch.model.values import DEFAULT_PARALLEL
from orch.sdk.launch.settings import array_items
from orch.sdk.launch.settings.array_habits import check_placeholders
from orch.sdk.launch.settings.array_items import check_max_parallel
from orch.sdk.launch.settings.array_tables import DELIMITERS, parse_table
from orch.sdk.launch.settings.run_checks import check_settings, item_stop, timeout_seconds
from orch.sdk.launch.settings.run_data_settings import DataSettings
from orch.sdk.launch.settings.run_inputs import declared_name, output_name
from orch.task.items import item_plan
from orch.task.plan import Plan

log: Final = logging.getLogger("orch.sdk")


class Prepared(NamedTuple):
    """The run's settings, what its plan and its upload gain, and the block of its kind."""

    settings: RunSettings
    plan: Plan
    files: dict[str, bytes]
    kind: Mapping[str, Mapping[str, object]]


def is_array(settings: ProgramSettings) -> bool:
    return settings.get("array") is not None or settings.get("each") is not None


def prepare(settings: ProgramSettings, command: Sequence[str] = ()) -> Prepared:
    """Also for a run that is no array. Raises: TypeError for a wrong setting, BadRequest for wrong items."""
    check_settings(settings, ProgramSettings)
    common: dict[str, Any] = {
        name: value for name, value in settings.items() if name not in ArraySettings.__annotations__
    }
    hold = common.pop("keep_on_failure", None)
    if settings.get("item_directories") and not is_array(settings):
        raise TypeError("item_directories applies only to an array")
    if not isinstance(settings.get("reuse"), bool | None):
        raise TypeError(f"reuse is True or False, not {settings['reuse']!r:.60}")
    if not is_array(settings):
        if settings.get("reuse"):
            raise TypeError("reuse applies only to an array, which needs array or each")
        for name in ("max_parallel", "timeout"):
            if settings.get(name) is not None:
                advice = "; time_limit limits a single run" if name == "timeout" else ""
                raise TypeError(f"{name} applies only to an array, which needs array or each{advice}")
        return Prepared(cast(RunSettings, common), {}, {}, {"script": _script_block(hold)})
    _check_fit(settings)
    columns, lines = _items(settings["each"]) if settings.get("each") is not None else (None, [])
    indexes = array_items.Indexes([range(len(lines))]) if lines else _indexes(settings["array"])
    total = sum(map(len, indexes.ranges))
    root = Path(settings.get("working_dir") or ".").resolve()
    outputs = _outputs(root, common.pop("outputs", ()))
    check_placeholders(list(map(str, command)), root, has_lines=bool(lines))
    array: item_plan.ArrayPlan = {
        "ranges": [(part.start, part.stop, part.step) for part in indexes.ranges],
        "has_lines": bool(lines),
        "timeout": timeout_seconds(settings.get("timeout")),
        "outputs": sorted({*outputs, *(one.path for one in DataSettings.of(settings, root).published)}),
        "checkpoint": _checkpoint(root, common.pop("checkpoint", None)),
        "final_exit_codes": _exit_codes(settings.get("fail_on_exit_codes") or ()),
    }
    if columns:
        array["columns"] = columns
        log.warning("The first line is the header. Each item gets %s", ", ".join(columns["variables"]))
    common["fail_on_exit_codes"] = list(item_plan.FINAL_WORKER_CODES)
    workers = min(_max_parallel(settings.get("max_parallel"), indexes.max_parallel), total)
    plan: Plan = {"array": array, "workers": workers, "stop": item_stop(settings)}
    if settings.get("reuse"):
        plan["reuse"] = True
    block = {"items": total, "outputs": outputs or None, "item_directories": settings.get("item_directories") or None}
    return Prepared(cast(RunSettings, common), plan, _files(lines), {"array": block})


def _script_block(hold: Duration | None) -> dict[str, object]:
    """A hold of 0 is none, by which a flag overrides a project's default. Raises: TypeError."""
    if not hold or hold in ("0", "0s"):
        return {}
    seconds = timeout_seconds(hold, "keep_on_failure") or 0
    return {"keep_on_failure": f"{math.ceil(seconds * 1000)}ms"}


def _check_fit(settings: ProgramSettings) -> None:
    if settings.get("array") is not None and settings.get("each") is not None:
        raise TypeError("array and each both name the items: pass one of them")
    for name, about in rejected_by("array").items():
        if settings.get(name):
            raise TypeError(f"{name} cannot be combined with an array: {about.array_advice}")
    block = settings.get("orch") or {}
    if block.get("checkpoint") or block.get("outputs"):
        raise TypeError("the orch block of an array has no checkpoint and no outputs: write checkpoint= and outputs=")


def _indexes(array: object) -> array_items.Indexes:
    if isinstance(array, range):
        return array_items.checked_range(array)
    if not isinstance(array, str):
        raise TypeError(f'array is a range or a text, such as range(100) or "0-99", not {array!r:.60}')
    return array_items.parse_range(array)


def _items(each: object) -> tuple[item_plan.Columns | None, list[bytes]]:
    """The columns, if `each` is a table, and the line of each item."""
    if isinstance(each, bytes | io.BufferedIOBase):
        return None, array_items.parse_lines(each, "the input")
    if isinstance(each, str | os.PathLike):
        source = f"the item file {os.fspath(each)!r}"
        try:
            with Path(each).open("rb") as file:
                if delimiter := DELIMITERS.get(Path(each).suffix.lower()):
                    return parse_table(array_items.read_text(file, source), delimiter, source)
                return None, array_items.parse_lines(file, source)
        except OSError as error:
            raise BadRequest(f"cannot read {source}: {error.strerror}") from None
    if not isinstance(each, Iterable):
        raise TypeError(f"each is the path of a file or a list of texts, not {each!r:.60}")
    return None, array_items.checked_lines(enumerate(map(_encoded, each), 1), "each")


def _encoded(line: object) -> bytes:
    if not isinstance(line, str | os.PathLike):
        raise TypeError(f"an item of each is a text or a path, not {line!r:.60}: convert it with str()")
    return os.fsencode(line)


def _files(lines: list[bytes]) -> dict[str, bytes]:
    if not lines:
        return {}
    offsets = itertools.accumulate(map(len, lines), initial=0)
    return {item_plan.LINES: b"".join(lines), item_plan.OFFSETS: b"".join(map(item_plan.OFFSET.pack, offsets))}


def _outputs(root: Path, outputs: Iterable[str | Path]) -> list[str]:
    names = {output_name(root, output) for output in outputs}
    if "." in names:
        raise BadRequest("an output is a path inside the working directory, such as out/")
    return sorted(names)


def _checkpoint(root: Path, checkpoint: str | Path | None) -> str:
    name = "" if checkpoint is None else declared_name(root, checkpoint, "the checkpoint directory")
    if name == "." or (root / name).is_file():
        raise BadRequest("a checkpoint is a directory inside the working directory, such as ckpt/")
    return name


def _exit_codes(codes: Iterable[int]) -> list[int]:
    if isinstance(codes, int) or not all(type(code) is int and 0 < code < 256 for code in codes):
        raise TypeError(f"fail_on_exit_codes is a list of numbers from 1 to 255, not {codes!r:.60}")
    return list(codes)


def _max_parallel(setting: int | None, in_range: int | None) -> int:
    if setting is None:
        return in_range or DEFAULT_PARALLEL
    check_max_parallel(setting)
    if in_range not in (None, setting):
        raise BadRequest(f"the array's %{in_range} contradicts max_parallel {setting}: pass one of them")
    return setting
