"""A case is a project and a program, composed of features that can each be left out.

Texts may contain @VOLUME@, @INDEX@, @UNIQUE@, @UV@ and @POETRY@, which a trial replaces.
"""

import shlex
import textwrap
from dataclasses import dataclass, field
from typing import NamedTuple

CALLS = ("function", "map")
SWEEPS = ("array", "map")


class Input(NamedTuple):
    """Standard input. The caller has read `offset` bytes, and shares the descriptor if the input `is_inherited`."""

    text: str
    is_pipe: bool
    is_inherited: bool
    is_read: bool
    offset: int = 0
    delay: float = 0


@dataclass
class Feature:
    label: str
    is_plain: bool = True
    """Whether orch has no reason for a warning."""
    files: dict = field(default_factory=dict)
    """Texts by path. The texts that several features give for one path are joined."""
    volume: dict = field(default_factory=dict)
    setup: list = field(default_factory=list)
    """Shell commands that complete the project."""
    settings: dict = field(default_factory=dict)
    """Run settings, by their names in Python."""
    shell_env: dict = field(default_factory=dict)
    arguments: list = field(default_factory=list)
    imports: list = field(default_factory=list)
    changes: list = field(default_factory=list)
    """Statements of the main program before the work."""
    after_first_call: list = field(default_factory=list)
    """Statements between a first call and the compared call. The local program makes that first call too."""
    edited_by_caller: list = field(default_factory=list)
    """The paths that the main program changes itself, which are no result of the run."""
    probes: dict = field(default_factory=dict)
    """Expressions by key, whose values are compared."""
    effects: list = field(default_factory=list)
    """Expressions that change something. Effects follow all probes."""
    options: dict = field(default_factory=dict)
    """How the trial proceeds."""
    excuses: dict = field(default_factory=dict)
    """By key, the patterns that one message must match if the results differ."""
    notices: list = field(default_factory=list)
    """Tuples of patterns that one message must match whatever the result."""
    promised: dict = field(default_factory=dict)
    """By key, the value that a run must give in place of the local value."""


@dataclass
class Case:
    seed: int
    kind: str
    form: str
    """script, function, array or map."""
    features: list

    def all(self, name):
        return [value for feature in self.features for value in getattr(feature, name)]

    def merged(self, name):
        merged = {}
        for feature in self.features:
            for key, value in getattr(feature, name).items():
                if key in merged and isinstance(value, dict):
                    merged[key] = merged[key] | value
                elif key in merged and isinstance(value, list):
                    merged[key] = list(dict.fromkeys(merged[key] + value))
                elif key in merged and name == "files":
                    merged[key] += value
                else:
                    merged[key] = value
        return merged

    def option(self, name, default=None):
        return self.merged("options").get(name, default)

    @property
    def items(self):
        return self.option("items", (0, 1)) if self.form in SWEEPS else (0,)

    @property
    def settings(self):
        settings = {"memory": "300MiB"}
        if self.form in SWEEPS:
            settings["max_parallel"] = 1
        if self.form == "array":
            settings["array"] = ",".join(map(str, self.items))
        return settings | self.merged("settings")

    @property
    def files(self):
        """The project's files, with the program."""
        imports = "".join(
            f"{line}\n" for line in dict.fromkeys(["import os, sys", "import probe", *self.all("imports")])
        )
        steps = [*self.merged("probes").items()]
        steps += [(f"effect {number}", effect) for number, effect in enumerate(self.all("effects"))]
        work = "def work(item):\n    seen = {'item': item}\n"
        work += "".join(f"    probe.note(seen, {key!r}, lambda: {expression})\n" for key, expression in steps)
        work += "    return seen\n"
        files = self.merged("files")
        if self.option("work_in_module"):
            files["tasks.py"] = imports + work
            work = "from tasks import work\n"
        lines = [*self._first_call(), *self.all("changes"), *self._ending()]
        files["main.py"] = imports + work + "".join(f"{line}\n" for line in lines)
        return files

    @property
    def _function_settings(self):
        return {name: value for name, value in self.settings.items() if name != "max_parallel"}

    @property
    def _definition(self):
        if self.option("executor"):
            return ["import orch", f"executor = orch.Executor(1, **{self._function_settings!r})"]
        return ["import orch", f"function = orch.function(work, **{self._function_settings!r})"]

    def _submission(self, function="work"):
        return f"executor.submit({function}, 0)" if self.option("executor") else "function.submit(0)"

    def _first_call(self):
        later = self.all("after_first_call")
        if "keep_warm" not in self.settings and not later:
            return []
        remote = [*self._definition, f"{self._submission(self.option('first_function', 'work'))}.result(600)"]
        local = ["else:", "    work(0)"] if later else []
        return ["if 'ORCH_ADDR' in os.environ:", *(f"    {line}" for line in remote), *local, *later]

    def _ending(self):
        direct = ["item = int(os.environ.get('ORCH_ARRAY_INDEX', 0))", "probe.report(work(item))"]
        if self.form not in CALLS:
            return [*direct, self.option("ending", "")]
        workers = self.settings.get("max_parallel")
        is_defined = self._first_call() and not self.option("defines_again")
        remote = [] if is_defined else self._definition
        if self.form == "map":
            remote += [
                f"for seen in function.map({list(self.items)}, max_parallel={workers}).results(600):",
                "    probe.report(seen)",
            ]
        else:
            remote += [f"run = {self._submission()}", "probe.report(run.result(600))"]
        if "outputs" in self.settings:
            remote += ["print('Running as job', run.id, file=sys.stderr)", "run.download('.')"]
        return [
            "if 'ORCH_ADDR' in os.environ:",
            *(f"    {line}" for line in remote),
            "else:",
            *(f"    {line}" for line in direct),
        ]

    @property
    def command(self):
        """The command that starts the run."""
        if self.form in CALLS:
            return ["python", "main.py", *self.all("arguments")]
        words = ["orch", "run"]
        singular = {name + "s": name for name in ("output", "volume", "secret", "extra", "group")}
        for name, value in self.settings.items():
            flag = "-" + singular.get(name, name).replace("_", "-")
            if value is True:
                words.append(flag)
            elif name == "env":
                words += [f"{flag}={key}={text}" for key, text in value.items()]
            else:
                for one in value if isinstance(value, list | dict) else [value]:
                    words += [flag, str(one)]
        return [*words, *self.option("launcher", ("--", "main.py")), *self.all("arguments")]

    def describe(self, files):
        sections = {
            "features": "\n".join(feature.label for feature in self.features),
            **{f"file {name}": text or "(empty)" for name, text in files.items() if isinstance(text, str)},
            "set-up": "\n".join(dict.fromkeys(self.all("setup"))),
            "volume": self.merged("volume"),
            "the caller's environment": self.merged("shell_env"),
            "options": self.merged("options"),
            "command": shlex.join(self.command),
        }
        shown = {title: str(text).rstrip()[:3000] for title, text in sections.items() if text}
        return "\n".join(f"{title}:\n{textwrap.indent(text, '    ')}" for title, text in shown.items())
