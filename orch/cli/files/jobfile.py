"""Reads the job file of `job run`, `job plan`, `job validate` and `job convert`.

Errors are shown with their source line. Under the name `nomad`, they have the format that scripts for Nomad expect.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from orch.cli.command import POLICY_OVERRIDE, Call, option, switch
from orch.cli.display.wrong_file import JobFile, format_problems
from orch.cli.failure import Failure
from orch.sdk.jobfiles import NoJobFile, host_at, read_text, take_text

if TYPE_CHECKING:
    from orch.model.errors import Problem

FETCH_SECONDS: Final = 30
STDIN: Final = "standard input"

FILE_FLAGS: Final = (
    switch("json", "Read the file as API JSON, the format of `job inspect` and `job run -output`."),
    option("var", "Set an input variable of the job file. Repeatable.", (), "name=value"),
    option("var-file", "Read input variables from this file. Repeatable.", (), "path"),
    switch("hcl2-strict", "Reject values for variables that the job file does not declare.", default=True),
)
"""The flags that control parsing."""
FLAGS: Final = (
    *FILE_FLAGS,
    option("vault-namespace", "Set the job's Vault namespace.", value="name"),
    option("consul-namespace", "Set the job's Consul namespace. Only `default` is accepted.", value="name"),
    POLICY_OVERRIDE,
)
"""The flags of the commands that send the job to a cluster."""


def read_job(call: Call, where: str) -> JobFile:
    """Read a job from a file, a URL or standard input (`-`). Raises: Failure with the error's position."""
    try:
        source = _source(where)
    except NoJobFile as error:
        if call.program != "nomad" or where == "-":
            raise Failure(str(error)) from None
        path = Path(where).absolute()
        is_missing = "://" not in where and not path.exists()
        detail = f"{error.reason}" if is_missing else error.reason
        raise Failure(f'Error: cannot read the job file "{where}": {detail}') from None
    if call.on("json") or (call.program != "nomad" and _is_of_api(source)):
        for name in filter(call.has, ("var", "var-file")):
            raise Failure(f"Error: a job in API JSON has no input variables: remove -{name}, and edit the file")
        found = _of_json(call, source, STDIN if where == "-" else where)
        _with_flags(call, found.job)
        return found
    return _of_hcl(call, source, where)


def reject_wrong_configs(call: Call, found: JobFile) -> None:
    """Raises: Failure if a built-in driver would reject a `config` block, or ignore a setting that matters."""
    if not all(one.is_warning for one in found.warnings):
        raise Failure(format_problems(call, found.warnings, found.name))


def _source(where: str) -> bytes:
    """The text of a job file. Raises: NoJobFile."""
    if where == "-":
        return take_text(sys.stdin.buffer, STDIN)
    if not where.startswith(("http://", "https://")):
        return read_text(where)
    import urllib.request

    try:
        with urllib.request.urlopen(where, timeout=FETCH_SECONDS) as response:
            return take_text(response, where)
    except (OSError, ValueError) as error:
        raise NoJobFile(where, str(error)) from None


def _is_of_api(source: bytes) -> bool:
    """Whether the source is API JSON, which needs no -json flag because HCL's JSON syntax has a different shape."""
    from orch.model.spec.files.parse_file import api_document

    return api_document(source) is not None


def _of_json(call: Call, source: bytes, name: str) -> JobFile:
    from orch.model.spec.unknown_keys import unknown_keys

    try:
        document = json.loads(source)
    except (ValueError, RecursionError) as error:
        raise Failure(f"Error: {name} is not a job in JSON: {error}") from None
    job = document.get("Job", document) if isinstance(document, dict) else None
    if not isinstance(job, dict):
        raise Failure(f"Error: {name} does not contain a job: expected a JSON object")
    if unknown := unknown_keys(document, name):
        raise Failure(format_problems(call, unknown, name))
    try:
        warnings = tuple(_driver_problems(job, name))
    except AttributeError, TypeError:  # the JSON has the wrong shape, which validation reports with its place
        warnings = ()
    return JobFile(job, {"Source": source.decode(), "Format": "json"}, name, warnings)


def _of_hcl(call: Call, source: bytes, where: str) -> JobFile:
    from orch.model.lang.hcl.variables import Inputs
    from orch.model.spec.files.parse_file import parse_file

    inputs = Inputs(
        flags=call.texts("var"),
        files=tuple(_variable_files(call.texts("var-file"))),
        environment=_with_prefix(call.environment),
        strict=call.on("hcl2-strict"),
    )
    base = Path.cwd() if where == "-" or "://" in where else Path(where).absolute().parent
    name = "stdin.hcl" if where == "-" else Path(where).name if "://" in where else where
    parsed = parse_file(source, name, inputs, host_at(base))
    if parsed.job is not None and parsed.is_valid:
        warnings = tuple(_driver_problems(parsed.job, name))
        return JobFile(_with_flags(call, parsed.job), parsed.submission, name, parsed.problems + warnings)
    if call.program != "nomad":
        from orch.model.spec.load import all_problems

        raise Failure(format_problems(call, all_problems(parsed, name), name))
    errors = [one for one in parsed.diagnostics if one.severity == "error"]
    wrong = "\n".join(map(str, errors))
    raise Failure(f"Error: the job file {where} is invalid:\n{wrong}")


def _driver_problems(job: Mapping[str, Any], name: str) -> Iterator[Problem]:
    """The problems in `config` blocks, with their positions."""
    from orch.drivers.configs import config_problems
    from orch.model.spec.files.places import located, place_of

    for problem in config_problems(job):
        where = place_of(job, problem.path)
        yield replace(problem, file=name) if where is None else located(problem, where)


def _variable_files(paths: Iterable[str]) -> Iterator[tuple[str, bytes]]:
    from orch.cli.files.hcl_file import text_of

    for path in paths:
        try:
            yield path, text_of(Path(path).read_bytes(), path).encode()
        except OSError as error:
            raise Failure(f"Error: cannot read the variable file {path}: {error.strerror}") from None


def _with_prefix(environment: Mapping[str, str]) -> dict[str, str]:
    found = {name: value for name, value in environment.items() if name.startswith("NOMAD_VAR_")}
    if sys.platform == "win32":  # `os.environ` has the names in upper case, but input variables are case-sensitive
        import nt

        spelled = {name.upper(): "NOMAD_VAR_" + name[len("NOMAD_VAR_") :] for name in vars(nt)["environ"]}
        return {spelled.get(name, name): value for name, value in found.items()}
    return found


def _with_flags(call: Call, job: dict[str, object]) -> dict[str, object]:
    """The job with the fields that flags set."""
    for flag, field in (("vault-namespace", "VaultNamespace"), ("consul-namespace", "ConsulNamespace")):
        if call.has(flag) and call.text(flag):
            job[field] = call.text(flag)
    return job
