"""Turns a script with `#SBATCH` lines into the settings of a run. The run's own settings win."""

from __future__ import annotations

import getpass
import logging
import os
import re
import secrets
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from orch.model.errors import BadRequest
from orch.model.spec.python.run_settings import ProgramSettings
from orch.sdk.launch.settings.array_items import parse_range
from orch.sdk.launch.settings.run_checks import check_settings
from orch.sdk.launch.settings.run_names import MAX_NAME_LENGTH
from orch.sdk.launch.settings.shell_commands import (
    is_code_flag,
    is_shell_script,
    script_of,
    script_text,
    simple_commands,
)
from orch.sdk.launch.slurm import script_body
from orch.sdk.launch.slurm.directives import (
    MARK,
    OF_THE_SITE,
    WITHOUT_COUNTERPART,
    BadLine,
    Header,
    first_command,
    lines_of,
    read_header,
)
from orch.sdk.launch.slurm.resources import Directives, resources_of
from orch.sdk.launch.slurm.script_edits import edited_lines
from orch.sdk.launch.slurm.values import seconds_of, signal_of
from orch.task.pasting import shell_word
from orch.task.slurm.job import SlurmPlan, pattern_values
from orch.task.slurm.options import Unsupported, file_name

log: Final = logging.getLogger("orch.sdk")

KILL_WAIT_SECONDS: Final = 30
"""Slurm's default between SIGTERM and SIGKILL."""
MAX_NAMED_LOGS: Final = 200
"""The most log files of an array that are outputs by name, for want of a directory."""
HEADER_BYTES: Final = 32 << 10
"""How much of a command's other files is searched for directives."""
_ONLY_READERS: Final = ("cat", "cp", "diff", "echo", "grep", "head", "ls", "sed", "shellcheck", "tail", "wc")
_HARMLESS: Final = {"begin": ("now",), "gpu-bind": ("none", "closest"), "distribution": ("block", "block:block")}
"""The values that mean what orch does anyway."""


class Program(NamedTuple):
    """A program's settings, with those of its directives. `slurm` is None for a program that has no directives."""

    settings: ProgramSettings
    slurm: SlurmPlan | None = None


def with_directives(settings: ProgramSettings, words: Sequence[str]) -> Program:
    """Reads the script that a command starts. Raises: BadRequest with all of the script's problems, TypeError."""
    check_settings(settings, ProgramSettings)
    given: dict[str, Any] = {name: value for name, value in settings.items() if value is not None}
    if isinstance(given.get("slurm_ignore"), str):
        raise TypeError('slurm_ignore is a list: write slurm_ignore=["module"]')
    ignored = frozenset(name.lstrip("-") for name in given.pop("slurm_ignore", ()))
    here = Path(given.get("working_dir") or ".").resolve()
    script = script_of(words)
    text = script_text(here / script) if script else ""
    unchanged = Program(
        cast(ProgramSettings, {name: value for name, value in settings.items() if name != "slurm_ignore"})
    )
    if "all" in ignored:
        return unchanged
    is_shell = is_shell_script(script, text)
    try:
        header = read_header(text, ignored)
        if not _is_batch_script(text, header, is_shell=is_shell):
            _check_not_wrapped(words, here)
            if ignored:
                raise TypeError(f"slurm_ignore applies only to a script with {MARK} lines")
            return unchanged
        translation = _Translation(header, given, here, Path(script).name, ignored)
        return translation.program(text if is_shell else "")
    except Unsupported as error:
        problems = "".join(f"\n  {problem}" for problem in str(error).splitlines())
        raise BadRequest(f"cannot run {script} as Slurm would:{problems}") from None


def _check_not_wrapped(words: Sequence[str], here: Path) -> None:
    """Any program may start its argument, as `time`, `uv run` and `sh -c` do. Raises: BadRequest."""
    commands = [list(map(str, words))]
    for previous, word in pairwise(["", *commands[0]]):
        if len(words) == 1 or is_code_flag(previous):
            commands += [command for _, command in simple_commands(word)]
    for command in commands:
        for word in () if Path(command[0]).name in _ONLY_READERS else command:
            lines = lines_of(script_text(here / word, HEADER_BYTES))
            if any(line.startswith(MARK) for line in lines[: first_command(lines)]):
                raise BadRequest(
                    f"{word} has {MARK} lines, which apply only if the run starts that script itself: submit it as "
                    f"`orch run {shell_word(word)}`, or pass -slurm-ignore all to run this command without them"
                )


def _is_batch_script(text: str, header: Header, *, is_shell: bool) -> bool:
    """A Python program with such lines in a string only writes a batch script."""
    count = len(re.findall(rf"(?:^|[\r\n]){MARK}", text))
    return count > (0 if is_shell else len(header.late_lines))


class _Translation:
    """Each step adds settings, and raises BadLine."""

    def __init__(
        self, header: Header, given: Mapping[str, Any], here: Path, name: str, ignored: frozenset[str]
    ) -> None:
        self._header = header
        self._directives = Directives(header.directives)
        self._given = given
        self._here = here
        self._ignored = ignored
        self._settings: dict[str, Any] = {}
        self._exported: list[str] = []
        self._plan: SlurmPlan = {
            "id": 100_000_000 + secrets.randbelow(900_000_000),
            "name": given.get("name") or self._directives.read("job-name", str, "") or name,
            "user": _user(),
            "tasks": [1],
            "gpus": 0,
            "gpus_per_task": 0,
            "variables": {},
            "logs": ["", ""],
            "appends": self._directives.read("open-mode", str.lower, "").startswith("a"),
            "ignored": sorted(ignored),
            "script": name,
            "edits": [],
        }

    def program(self, body: str) -> Program:
        """`body` is the text of a shell script. Raises: Unsupported, with a line for each problem."""
        if self._given.get("ray"):
            raise Unsupported(
                "-ray starts its own processes on each node. To skip the directives, pass -slurm-ignore all"
            )
        problems = self._without_counterpart()
        steps = (self._add_array, self._add_resources, self._add_limits, self._add_order, self._add_logs)
        for step in (*steps, self._check_directory, lambda: self._add_variables(body)):
            try:
                step()
            except BadLine as problem:
                problems.append(problem)
        has_own_software = bool(self._given.get("image") or self._given.get("volumes"))
        problems += script_body.problems_of(body, self._ignored, has_own_software=has_own_software)
        if problems:
            raise Unsupported("\n".join(map(str, problems)))
        self._plan["edits"] = edited_lines(body, self._ignored)
        if notice := self._notice():
            log.warning("%s", notice)
        if name := self._directives.read("job-name", str.strip, ""):
            self._settings["name"] = name[:MAX_NAME_LENGTH]
        combined = {name: self._settings[name] for name in ("outputs", "env") if name in self._settings}
        return Program(cast(ProgramSettings, {**self._settings, **self._given, **combined}), self._plan)

    @property
    def _is_array(self) -> bool:
        return "array" in self._settings or "array" in self._given or "each" in self._given

    def _without_counterpart(self) -> list[BadLine]:
        return [
            self._directives.rejection(
                name, "; ".join(filter(None, ["orch has no counterpart", WITHOUT_COUNTERPART[name]]))
            )
            for name, directive in self._header.directives.items()
            if name in WITHOUT_COUNTERPART and directive.value not in _HARMLESS.get(name, ())
        ]

    def _add_array(self) -> None:
        if "array" not in self._directives or self._is_array:
            return
        text = self._directives.read("array", str, "")
        try:
            parse_range(text)
        except BadRequest as error:
            raise BadLine(self._header.directives["array"].line, f"{error}. -array replaces the directive") from None
        self._settings["array"] = text.partition("%")[0] if "max_parallel" in self._given else text

    def _add_resources(self) -> None:
        resources = resources_of(self._directives, self._given)
        if self._is_array and len(resources.tasks) > 1 and "nodes" not in self._given:
            name = "nodes" if "nodes" in self._directives else "ntasks"
            raise self._directives.rejection(name, "each item of an array runs on one node; start a run for each item")
        self._settings |= resources.settings
        self._plan["tasks"] = resources.tasks
        self._plan["gpus"] = resources.gpus
        self._plan["gpus_per_task"] = resources.gpus_per_task
        self._plan["variables"] |= resources.variables

    def _add_limits(self) -> None:
        """orch signals at the limit and kills later, so a signal before Slurm's limit moves the limit forward."""
        name, lead = self._directives.read("signal", signal_of, ("SIGTERM", 0))
        self._settings |= {"kill_signal": name, "kill_timeout": f"{lead or KILL_WAIT_SECONDS}s"}
        setting = "timeout" if self._is_array else "time_limit"
        if setting not in self._given and (limit := self._directives.read("time", seconds_of, 0)):
            if lead >= limit:
                raise self._directives.rejection("signal", "the signal would come before the start of the job")
            self._settings[setting] = f"{limit - lead}s"

    def _add_order(self) -> None:
        if "after" not in self._given and (jobs := self._directives.read("dependency", _awaited_jobs, None)):
            self._settings["after"] = jobs

    def _check_directory(self) -> None:
        if (self._here / self._directives.read("chdir", str, ".")).resolve() != self._here:
            raise self._directives.rejection("chdir", "a run starts in the directory from which you submit it")

    def _add_logs(self) -> None:
        """Without a directive there is no file, since `orch logs` has the log."""
        stdout = self._directives.read("output", self._log_pattern, "")
        self._plan["logs"] = [stdout, self._directives.read("error", self._log_pattern, stdout)]
        if not (outputs := list(self._given.get("outputs", ()))):
            return  # the run keeps all of its files
        for name, pattern in zip(("output", "error"), self._plan["logs"], strict=True):
            for path in self._log_outputs(name, pattern) if pattern and name in self._directives else ():
                if not any((self._here / path).is_relative_to(self._here / output) for output in outputs):
                    outputs.append(path)
        self._settings["outputs"] = outputs

    def _log_pattern(self, pattern: str) -> str:
        if pattern in ("/dev/null", "none"):
            return ""
        path = Path(os.path.normpath(self._here / pattern))
        if not path.is_relative_to(self._here) or path == self._here or pattern.startswith(("~", "$")):
            raise Unsupported(
                "a log file comes back only from the run's directory; `orch logs` has the log in any case"
            )
        return path.relative_to(self._here).as_posix()

    def _log_outputs(self, name: str, pattern: str) -> list[str]:
        def names(indexes: Sequence[int | None]) -> list[str]:
            return list(dict.fromkeys(file_name(pattern, pattern_values(self._plan, index)) for index in indexes))

        if not self._is_array:
            return names([None])
        if shared := os.path.commonpath(names([0, 1])):
            return [shared]
        array = self._given.get("array", self._settings.get("array"))
        ranges = parse_range(array).ranges if isinstance(array, str) else [array] if isinstance(array, range) else []
        if not 0 < sum(map(len, ranges)) <= MAX_NAMED_LOGS:
            raise self._directives.rejection(name, f"the logs of this array need a directory, as in logs/{pattern}")
        return names([index for indexes in ranges for index in indexes])

    def _add_variables(self, body: str) -> None:
        entries = self._directives.read("export", lambda text: [entry for entry in text.split(",") if entry], ["ALL"])
        names = [entry for entry in entries if "=" not in entry and entry.upper() not in ("ALL", "NONE", "NIL")]
        if "ALL" in map(str.upper, entries) and "export" not in self._ignored:
            names += script_body.shell_variables(body, os.environ)
        own = self._given.get("env") or {}
        assigned = dict(entry.split("=", 1) for entry in entries if "=" in entry)
        taken = {*own, *assigned, *self._given.get("secrets", ())}
        self._exported = [name for name in dict.fromkeys(names) if name in os.environ and name not in taken]
        if assigned or self._exported:
            self._settings["env"] = {**dict.fromkeys(self._exported), **assigned, **own}
        for name in ("account", "partition", "qos"):
            if name in self._directives:
                self._plan["variables"][f"SLURM_JOB_{name.upper()}"] = self._directives.read(name, str, "")

    def _notice(self) -> str:
        parts = []
        if unused := [f"--{name}" for name in self._header.directives if name in OF_THE_SITE]:
            parts.append(f"Without effect in orch: {', '.join(unused)}")
        if late := self._header.late_lines:
            parts.append(f"As in sbatch, {MARK} lines after the first command are comments, from line {late[0]} on")
        if self._exported:
            parts.append(f"From this shell, the script gets {', '.join(self._exported)}")
        return ". ".join(parts)


def _awaited_jobs(text: str) -> list[str]:
    """Raises: Unsupported."""
    conditions = [condition.split(":") for condition in text.split(",") if condition]
    if "?" in text or any(kind != "afterok" or not jobs for kind, *jobs in conditions):
        raise Unsupported("a run can wait only for the success of other runs, as with afterok; name them with -after")
    awaited = [job for _, *jobs in conditions for job in jobs]
    if not all(re.fullmatch(r"[\w.-]+", job) and not job.isdecimal() for job in awaited):
        raise Unsupported("that is not the ID of a run of orch; name the run with -after")
    return awaited


def _user() -> str:
    with suppress(OSError):  # a container's user may have no name
        return getpass.getuser()
    return "user"
