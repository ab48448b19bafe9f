"""Decides which of a run's variables its job shows, and which travel as secrets."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from orch.model.errors import BadRequest
from orch.model.run_data.names import MAX_VARIABLE_BYTES
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.launch.pins import local_indexes
from orch.sdk.launch.settings.run_inputs import VARIABLE_NAME
from orch.sdk.launch.settings.shell_values import shell_values_in
from orch.task.late_variables import MARK, OWN_NAMES, carrier, late_reference

SECRET_BLOCK: Final = "run"
_READ_BY_NODE: Final = ("CUDA_VISIBLE_DEVICES",)
"""A node maps these values to the task's devices from the job itself."""
_REFERENCE: Final = re.compile(r"\$\{([\w.-]+)(:-[^}]*)?\}")


class RunVariables(NamedTuple):
    """No name is in both `public` and `secrets`."""

    public: Mapping[str, Any] = {}
    secrets: Mapping[str, str] = {}

    @property
    def names(self) -> list[str]:
        return [*self.public, *self.secrets]

    @property
    def known_values(self) -> dict[str, str]:
        """The values that do not depend on the run's home or path, for reading its packages at submission."""
        values = {name: str(value) for name, value in {**self.public, **self.secrets}.items()}
        return {name: value for name, value in values.items() if MARK not in value}

    def task_env(self) -> dict[str, Any]:
        """The task's `env` block. A public value may refer to a secret, in whichever order a node fills the block."""
        references = {name: f"${{secret.{SECRET_BLOCK}.{name}}}" for name in self.secrets}
        env = {carrier(name, value): references[name] for name, value in self.secrets.items()}
        for name, value in self.public.items():
            if isinstance(value, str):
                env[carrier(name, value)] = _REFERENCE.sub(
                    lambda found: references.get(found[0][2:-1], found[0]), value
                )
            else:
                env[name] = value
        return env

    def check(self, *, has_regions: bool) -> None:
        """Raises: BadRequest if the secrets cannot be stored."""
        if self.secrets and has_regions:
            raise BadRequest(
                "a run's secrets are stored in one region, so they cannot be combined with regions. Values from the "
                "shell, env files, pip.conf and uv.toml are secrets, also in a function's globals. This run has "
                f"{', '.join(self.secrets)}: omit regions. If others may read a value, write it out in env, and unset "
                "the shell's variable that has it"
            )
        sizes = {name: _size(name, value) for name, value in self.secrets.items()}
        if sum(sizes.values()) > MAX_VARIABLE_BYTES:
            raise BadRequest(
                f"a run's secrets may have {MAX_VARIABLE_BYTES} bytes together, but these have {sum(sizes.values())}. "
                f"The largest is {max(sizes, key=sizes.__getitem__)}: pass that value in a file"
            )


def _size(name: str, value: str) -> int:
    if "\0" in value:
        raise BadRequest(f"the value of {name} has a NUL character, which a variable cannot hold: encode the value")
    try:
        return len(name) + len(value.encode())
    except UnicodeEncodeError:
        raise BadRequest(f"the value of {name} is not UTF-8: encode the value, such as in base64") from None


def variables_of(
    settings: RunSettings, root: Path, shell: Mapping[str, str], of_team: Callable[[str], str] | None = None
) -> RunVariables:
    """`secrets` overrides `env`, which overrides the files. `of_team` gives a secret that is not set here.

    Raises: BadRequest.
    """
    env, listed = settings.get("env") or {}, settings.get("secrets", ())
    named = dict(listed) if isinstance(listed, Mapping) else dict.fromkeys(listed)
    named = {name: None for name, value in env.items() if value is None} | named
    secrets = _given_secrets(named, shell)
    public = {name: _with_late_references(value) for name, value in env.items() if name not in named}
    secrets |= {name: env[name] for name in public if _is_from_shell(name, env[name], shell)}
    present = {name: value for name, value in shell.items() if value or name not in named}
    from_files = _read_files(settings, root, RunVariables(public, secrets), present)
    for name in named:
        if name in secrets or name in from_files:
            continue
        if name in listed and of_team is not None:
            secrets[name] = of_team(name)
        elif name not in shell or name in listed:
            raise BadRequest(f"{name} is not set here: export {name}, or add it to an env file, and try again")
        else:
            secrets[name] = ""
    secrets = {name: value for name, value in from_files.items() if name not in public} | secrets
    indexes = local_indexes.of_settings(settings, root, shell, {*public, *secrets})
    plain = {name: value for name, value in secrets.items() if not value or name in _READ_BY_NODE}
    secrets = {name: value for name, value in secrets.items() if name not in plain}
    shown = {name: value for name, value in (public | plain).items() if name not in secrets}
    return _with_indexes(RunVariables(shown | _record_of_files(settings, root), secrets), indexes)


def with_indexes_of_script(variables: RunVariables, script: Path, root: Path, shell: Mapping[str, str]) -> RunVariables:
    """Raises: BadRequest."""
    return _with_indexes(variables, local_indexes.of_script(script, root, shell, variables.names))


def _with_indexes(variables: RunVariables, indexes: Mapping[str, str]) -> RunVariables:
    secrets = {name: value for name, value in indexes.items() if local_indexes.is_secret(name, value)}
    public = {name: value for name, value in indexes.items() if name not in secrets}
    return RunVariables({**variables.public, **public}, {**variables.secrets, **secrets})


def _given_secrets(named: Mapping[str, object], shell: Mapping[str, str]) -> dict[str, str]:
    """The values that the settings or the shell have. An env file may have the others."""
    secrets = {}
    for name, value in named.items():
        if not VARIABLE_NAME.fullmatch(name):
            shown = name.partition("=")[0]  # what follows may be the secret
            raise BadRequest(f"a secret is the name of an environment variable: export {shown}, and pass only the name")
        if isinstance(value, str):
            secrets[name] = value
        elif value is not None:
            raise BadRequest(f"the value of the secret {name} must be a string, not {type(value).__name__}")
        elif shell.get(name):
            secrets[name] = shell[name]
    return secrets


def _with_late_references(value: object) -> object:
    def late(found: re.Match[str]) -> str:
        return late_reference(found[1]) if found[1] in OWN_NAMES else found[0]

    return _REFERENCE.sub(late, value) if isinstance(value, str) else value


def _is_from_shell(name: str, value: object, shell: Mapping[str, str]) -> bool:
    """As in `-env TOKEN=$TOKEN` and `env={"TOKEN": os.environ["TOKEN"]}`."""
    if not isinstance(value, str) or not VARIABLE_NAME.fullmatch(name):
        return False
    if _REFERENCE.search(value) and value != shell.get(name):  # a node interpolates no secret
        return False
    return bool(shell_values_in(value.encode(errors="surrogatepass"), shell, name.__eq__))


def env_files_of(settings: RunSettings, root: Path) -> list[Path]:
    files = settings.get("env_file") or ()
    return [root / file for file in ([files] if isinstance(files, str | Path) else files)]


def _record_of_files(settings: RunSettings, root: Path) -> dict[str, str]:
    if not (paths := env_files_of(settings, root)):
        return {}
    from orch.sdk.launch.settings.env_files import record_of

    return record_of(paths, root)


def _read_files(settings: RunSettings, root: Path, given: RunVariables, shell: Mapping[str, str]) -> dict[str, str]:
    if not (paths := env_files_of(settings, root)):
        return {}
    from orch.sdk.launch.settings.env_files import read_env_files

    # The task has the final text of a public value, which may be interpolated or be no string here.
    public = {
        name: value if isinstance(value, str) and "${" not in value else late_reference(name)
        for name, value in given.public.items()
    }
    return read_env_files(paths, {**public, **given.secrets}, shell)
