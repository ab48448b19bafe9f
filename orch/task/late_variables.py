"""References in a run's variables that only the launcher can resolve, such as `${HOME}`.

The submitter writes them as `${run:HOME}`, which a node's interpolation leaves alone.
"""

from __future__ import annotations

import os

OWN_NAMES = ("HOME", "PATH", "PWD")
"""The submitter's and the agent's values of these variables are wrong in a run."""
MARK = "${run:"
_REFERENCE = r"\$\{run:([^:}]+)(?::-([^}]*))?\}"


def late_reference(name: str, default: str = "") -> str:
    return f"{MARK}{name}:-{default}}}" if default else f"{MARK}{name}}}"


def carrier(name: str, value: str) -> str:
    """The name under which a value reaches the launcher, which must still find the task's own `HOME` and `PATH`."""
    return f"ORCH_RUN_{name}" if name in OWN_NAMES and MARK in value else name


class LateVariables:
    """Resolves the references in this process's environment. `directory` is where the program will start."""

    def __init__(self, directory: str) -> None:
        self.templates = {name: value for name, value in os.environ.items() if MARK in value}
        for name in OWN_NAMES:
            if (key := carrier(name, MARK)) in self.templates:
                self.templates[name] = self.templates.pop(key)
                del os.environ[key]
        self._own = {"PWD": directory, "HOME": os.environ["HOME"], "PATH": os.environ.get("PATH", os.defpath)}
        self._resolve()
        self._installers_path = os.environ.get("PATH", "")

    def follow_interpreter(self) -> None:
        """Resolve `${PATH}` again, now that the run's Python is on that path."""
        if not self.templates:
            return
        path = os.environ["PATH"]
        reference = f"{MARK}PATH"
        if reference in self.templates.get("PATH", ""):
            path = path.replace(self._installers_path, self._own["PATH"], 1)
        self._own["PATH"] = path
        self.templates = {name: template for name, template in self.templates.items() if reference in template}
        self._resolve()

    def _resolve(self) -> None:
        if not self.templates:
            return
        import re  # slow, and most runs do without

        def resolved(text: str, values: dict[str, str]) -> str:
            return re.sub(_REFERENCE, lambda found: values.get(found[1], found[2] or ""), text)

        # A dotenv file may refer to a variable of `env` that has late references itself.
        values = {name: resolved(value, self._own) for name, value in os.environ.items()} | self._own
        os.environ.update({name: resolved(template, values) for name, template in self.templates.items()})
