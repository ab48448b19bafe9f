"""Takes secrets out of a program's arguments, as in `prog --token $TOKEN`. `task/entry.py` puts them back."""

from __future__ import annotations

import json
from collections.abc import Mapping

from orch.sdk.launch.settings.run_variables import RunVariables
from orch.sdk.launch.settings.shell_values import shell_values_in
from orch.task.entry import SECRET_ARGUMENTS
from orch.task.plan import Plan


def withhold_arguments(plan: Plan, variables: RunVariables, shell: Mapping[str, str]) -> tuple[Plan, RunVariables]:
    """The plan with `<NAME>` for each value of a secret or of the shell, and the variables with the real arguments."""
    words = list(plan.get("command") or plan.get("script", ()))
    shown = {str(value) for value in variables.public.values()}
    hidden = {name: value for name, value in shell.items() if value not in shown}
    withheld = []
    for position in range(1 if "command" in plan else 2, len(words)):  # a script's words begin with `--` and its path
        word = str(words[position])
        data = word.encode(errors="surrogatepass")
        found = [
            *shell_values_in(data, variables.secrets, lambda _: True).items(),
            *shell_values_in(data, hidden, lambda _: False).items(),
        ]
        if found:
            withheld.append((position, word))
            words[position] = _with_names(word, found)
    if not withheld:
        return plan, variables
    masked: Plan = {**plan, "command": words} if "command" in plan else {**plan, "script": words}
    return masked, variables._replace(secrets={**variables.secrets, SECRET_ARGUMENTS: json.dumps(withheld)})


def _with_names(word: str, found: list[tuple[str, str]]) -> str:
    for name, value in sorted(found, key=lambda pair: -len(pair[1])):  # a value may contain another
        word = word.replace(value, f"<{name}>")
    return word
