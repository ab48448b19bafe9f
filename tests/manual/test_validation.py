"""Every example of the manual passes the checks that need no cluster. A new page is covered automatically."""

from __future__ import annotations

import ast
import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from orch.config.files import load as load_config
from orch.config.files.layers import to_settings
from orch.config.settings.node_options import check_options
from orch.core.acl.policy import read_policy
from orch.model.errors import OrchError
from orch.model.lang.hcl import parse_hcl
from orch.server.options import check_server_options
from tests.manual.fragments import FRAGMENT_WRAPPERS, flag_values, orch_commands
from tests.support.manual.examples import NOT_RUN, Example, example, examples
from tests.support.manual.problems import problem_of, problems_of_job

OTHER_PROGRAMS = {("reference/clients.md", "nomad {")}


def config_problems(text: str, directory: Path) -> list[str]:
    """What `orch config validate` reports, warnings included."""
    (directory / "example.hcl").write_text(text)
    try:
        config = load_config([directory / "example.hcl"])
        settings = to_settings(config.values)
        check_options(settings.node_options)
        check_server_options(settings.server_options)
    except OrchError as error:
        return [str(error)]
    return list(config.warnings)


def policy_problems(text: str) -> list[str]:
    try:
        read_policy(text)
    except OrchError as error:
        return [str(error)]
    return []


def syntax_problems(text: str) -> list[str]:
    return [str(problem) for problem in parse_hcl(text.encode(), "example.hcl")[1]]


def hcl_problems(one: Example, directory: Path) -> list[str]:
    """Empty if the example is a valid job, part of a job, configuration file or ACL policy.

    Files of volumes, namespaces and quotas are checked by a server, so only their syntax is checked here.
    """
    if one.is_job:
        return problems_of_job(one.text)
    if re.search(r"^name\s*=", one.text, re.MULTILINE) or any(
        one.page == page and one.text.startswith(start) for page, start in OTHER_PROGRAMS
    ):
        return syntax_problems(one.text)
    readings = {f"in {place}": problems_of_job(wrapper % one.text) for place, wrapper in FRAGMENT_WRAPPERS.items()}
    readings["as a configuration file"] = config_problems(one.text, directory)
    readings["as an ACL policy"] = policy_problems(one.text)
    return [f"{reading}: {found[0]}" for reading, found in readings.items()] if all(readings.values()) else []


def shell_problems(script: str) -> Iterator[str]:
    checked = subprocess.run(["bash", "-n"], input=script, capture_output=True, text=True, check=False)
    if checked.returncode:
        yield checked.stderr
        return
    for words in orch_commands(script):
        if problem := problem_of(words):
            yield f"{' '.join(words)}: {problem}"
        if words[1] in ("up", "dev"):
            try:
                check_options(flag_values(words, "-option"))
                check_server_options(flag_values(words, "-server-option"))
            except OrchError as error:
                yield f"{' '.join(words)}: {error}"


def problems(one: Example, directory: Path) -> list[str]:
    """Output and the languages of other tools have no check."""
    if one.is_shell:
        return list(shell_problems(one.text))
    if one.language == "hcl":
        return hcl_problems(one, directory)
    if one.language == "terraform":
        return syntax_problems(one.text)
    try:
        {"json": json.loads, "yaml": yaml.safe_load, "python": ast.parse}.get(one.language, str)(one.text)
    except (ValueError, SyntaxError, yaml.YAMLError) as error:
        return [str(error)]
    return []


def test_every_example_is_valid(tmp_path: Path) -> None:
    found = [f"{one}: {problem}" for one in examples() for problem in problems(one, tmp_path)]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("language", "text"),
    [
        ("hcl", 'client { node_pol = "gpu" }\n'),
        ("hcl", 'template { destinaton = "local/x" }\n'),
        ("hcl", 'namespace "x" { policy = "reed" }\n'),
        ("hcl", 'name = "unterminated\n'),
        ("sh", "echo x | orch login -methd=ci\n"),
        ("bash", "orch up -server-option no_such_option=1\n"),
        ("bash", "if true; then\n"),
        ("json", "{,}"),
    ],
)
def test_an_invalid_example_is_reported(language: str, text: str, tmp_path: Path) -> None:
    assert problems(Example("page.md", 1, language, text), tmp_path)


def test_examples_listed_as_not_run_exist() -> None:
    for page, marker in NOT_RUN:
        example(page, marker)
