"""Takes secrets out of a program's arguments, as in `prog --token $TOKEN`, and out of its requirements.

`task/entry.py` puts them back.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from orch.sdk.launch.settings.run_variables import RunVariables
from orch.sdk.launch.settings.shell_values import shell_values_in
from orch.task.entry import SECRET_ARGUMENTS, SECRET_REQUIREMENTS
from orch.task.plan import Plan
from orch.task.redaction import url_credentials, without_url_credentials


def withhold_arguments(plan: Plan, variables: RunVariables, shell: Mapping[str, str]) -> tuple[Plan, RunVariables]:
    """The plan with `<NAME>` for each value of a secret or of the shell, and the variables with the real arguments."""
    words = list(plan.get("command") or plan.get("script", ()))
    withheld, values = [], []
    for position in range(1 if "command" in plan else 2, len(words)):  # a script's words begin with `--` and its path
        word = str(words[position])
        if found := _values_in(word, variables, shell):
            withheld.append((position, word))
            values += [value for _, value in found]
            words[position] = _with_names(word, found)
    if not withheld:
        return plan, variables
    masked: Plan = {**plan, "command": words} if "command" in plan else {**plan, "script": words}
    return masked, _with_secret(variables, SECRET_ARGUMENTS, withheld, values)


def withhold_requirements(plan: Plan, variables: RunVariables) -> tuple[Plan, RunVariables]:
    """The plan without secrets and URL credentials in its `pip`, and the variables with the real requirements."""
    lines = list(plan["pip"])
    withheld, values = [], []
    for position, line in enumerate(plan["pip"]):
        lines[position] = without_url_credentials(_with_names(line, _values_in(line, variables, {})))
        if lines[position] != line:
            withheld.append((position, line))
            values += [login.rpartition(":")[2] for login in url_credentials(line)]
    if not withheld:
        return plan, variables
    return {**plan, "pip": lines}, _with_secret(variables, SECRET_REQUIREMENTS, withheld, values)


def _values_in(word: str, variables: RunVariables, shell: Mapping[str, str]) -> list[tuple[str, str]]:
    """The name and the value of each secret in the word, and of each variable of the shell that the job hides."""
    shown = {str(value) for value in variables.public.values()}
    hidden = {name: value for name, value in shell.items() if value not in shown}
    data = word.encode(errors="surrogatepass")
    return [
        *shell_values_in(data, variables.secrets, lambda _: True).items(),
        *shell_values_in(data, hidden, lambda _: False).items(),
    ]


def _with_secret(
    variables: RunVariables, name: str, withheld: list[tuple[int, str]], values: Iterable[str]
) -> RunVariables:
    """`SECRET_ARGUMENTS` describes the format."""
    further = sorted(set(values).difference(variables.secrets.values()))
    return variables._replace(secrets={**variables.secrets, name: "\n".join([json.dumps(withheld), *further])})


def _with_names(word: str, found: list[tuple[str, str]]) -> str:
    for name, value in sorted(found, key=lambda pair: -len(pair[1])):  # a value may contain another
        word = word.replace(value, f"<{name}>")
    return word
