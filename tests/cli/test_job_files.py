"""How errors in job files are reported, with and without a cluster."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

import pytest

from orch.cli.display import wrong_file
from orch.cli.display.wrong_file import located
from orch.cli.files.hcl_file import read_block
from orch.cli.files.jobfile import JobFile
from orch.model.errors import Forbidden
from tests.support.cli import Run

WRONG: Final = """job "shop" {
  group "web" {
    cuont = 3
    task "server" {
      driver = "docker"
      resources {
        memory_mx = 512
      }
    }
  }
}
"""
REJECTED: Final = """job "shop" {
  group "web" {
    task "server" {
      driver = "mock_driver"
      resources {
        cpu = -5
      }
    }
  }
}
"""


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wrong.hcl").write_text(WRONG)
    (tmp_path / "refused.hcl").write_text(REJECTED)
    (tmp_path / "right.hcl").write_text(REJECTED.replace("-5", "50"))
    return tmp_path


pytestmark = pytest.mark.usefixtures("directory")


@pytest.mark.parametrize("command", ["validate", "plan", "run"])
def test_all_errors_are_shown_with_their_source_lines(run: Run, command: str) -> None:
    assert run("job", command, "wrong.hcl").err == (
        'wrong.hcl:3:5: Unknown attribute "cuont" at this place. Did you mean "count"?\n'
        "  3 |     cuont = 3\n"
        "    |     ^^^^^\n"
        "\n"
        'wrong.hcl:7:9: Unknown attribute "memory_mx" at this place. Did you mean "memory_max"?\n'
        "  7 |         memory_mx = 512\n"
        "    |         ^^^^^^^^^\n"
        "\n"
        "2 errors in wrong.hcl\n"
    )


def test_errors_use_nomads_format_when_run_as_nomad(run: Run) -> None:
    assert run("job", "validate", "wrong.hcl", program="nomad").err.splitlines()[:2] == [
        "Error: the job file wrong.hcl is invalid:",
        'wrong.hcl:3,5-10: Unknown attribute; Unknown attribute "cuont" at this place. Did you mean "count"?',
    ]
    ran = run("job", "validate", "refused.hcl", program="nomad")
    assert ran.code == 1 and 'Job validation errors:\n1 error occurred:\n\t* In group "web"' in ran.err


def test_a_file_is_validated_without_a_cluster(run: Run) -> None:
    ran = run("job", "validate", "right.hcl")
    assert (ran.code, ran.out) == (0, "Job validation successful\n")
    assert "Checked without a cluster" in ran.err
    ran = run("job", "validate", "refused.hcl")
    assert ran.code == 1
    assert "refused.hcl:6:15: cpu must be at least 1 MHz, not -5\n" in ran.err


@pytest.mark.parametrize("command", ["validate", "plan", "run"])
def test_server_validation_errors_point_into_the_file(
    run: Run, address: str, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    ran = run("job", command, "refused.hcl")
    assert ran.code != 0
    assert ran.err == (
        "refused.hcl:6:15: cpu must be at least 1 MHz, not -5\n"
        "  6 |         cpu = -5\n"
        "    |               ^^\n"
        "\n"
        "1 error in refused.hcl\n"
    )


@pytest.mark.parametrize("words", [("validate",), ("plan",), ("run", "-detach")])
def test_warnings_point_into_the_file(
    run: Run, address: str, monkeypatch: pytest.MonkeyPatch, directory: Path, words: tuple[str, ...]
) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    text = REJECTED.replace("cpu = -5", "cpu = 50\n        memory_max = 900").replace('"shop"', '"odd"')
    (directory / "odd.hcl").write_text("locals {\n  a = 1\n}\nlocals {\n  a = 2\n}\n" + text)
    ran = run("job", *words, "odd.hcl")
    assert ran.code in (0, 1)
    assert ran.err.startswith("odd.hcl:5:3: warning: local.a is already set at odd.hcl:2,3-4")
    assert "\nodd.hcl:13:22: warning: memory_max of task" in ran.err
    assert "\n2 warnings in odd.hcl\n" in ran.err
    ran = run("job", *words, "odd.hcl", program="nomad")
    assert "Job Warnings:\n1 warning:\n\n* memory_max of task" in ran.out


@pytest.mark.parametrize("missing", ["checked_here", "validation"])
def test_the_places_of_warnings_come_from_the_server_if_the_token_may_validate(
    run: Run, address: str, monkeypatch: pytest.MonkeyPatch, directory: Path, missing: str
) -> None:
    def forbid(*_: object, **__: object) -> None:
        raise Forbidden("Permission denied")

    monkeypatch.setenv("ORCH_ADDR", address)
    monkeypatch.setattr(wrong_file, missing, forbid)
    (directory / "odd.hcl").write_text(REJECTED.replace("cpu = -5", "memory_max = 900"))
    assert run("job", "plan", "odd.hcl").err.startswith("odd.hcl:6:22: warning: memory_max of task")


def test_driver_config_errors_point_into_the_file(run: Run, directory: Path) -> None:
    text = REJECTED.replace("cpu = -5", "cpu = 50").replace(
        "      resources", "      config { run_fro = 1 }\n      resources"
    )
    (directory / "slip.hcl").write_text(text)
    ran = run("job", "validate", "slip.hcl")
    assert (ran.code, ran.out) == (1, "")
    slip = 'The driver has no setting "run_fro". Did you mean "run_for"?'
    assert f"slip.hcl:5:16: {slip}\n  5 |       config {{ run_fro = 1 }}\n    |                ^^^^^^^^^^^\n" in ran.err


def test_a_missing_node_pool_error_points_into_the_file(
    run: Run, address: str, monkeypatch: pytest.MonkeyPatch, directory: Path
) -> None:
    monkeypatch.setenv("ORCH_ADDR", address)
    (directory / "pool.hcl").write_text(
        REJECTED.replace("-5", "50").replace("  group", '  node_pool = "gpus"\n  group', 1)
    )
    ran = run("job", "validate", "pool.hcl")
    assert ran.code == 1
    assert ran.err.startswith('pool.hcl:2:15: the node pool "gpus" of job "shop" does not exist\n')


def test_an_unrecognized_server_error_has_no_source_location() -> None:
    found = JobFile({"ID": "shop"}, {}, "shop.hcl")
    (problem,) = located("1 error occurred:\n\t* The quota is used up\n\n", found)
    assert str(problem) == "shop.hcl: The quota is used up"


def test_api_json_is_detected_without_a_flag(run: Run, directory: Path) -> None:
    (directory / "job.json").write_text(run("job", "run", "-output", "refused.hcl").out)
    ran = run("job", "validate", "job.json")
    assert "job.json: TaskGroups[0].Tasks[0].Resources.CPU: cpu must be at least 1 MHz, not -5\n" in ran.err


def test_job_files_are_converted_both_ways(run: Run, directory: Path) -> None:
    document = run("job", "convert", "right.hcl").out
    (directory / "right.json").write_text(document)
    text = run("job", "convert", "right.json").out
    assert text.startswith('job "shop" {\n') and "cpu = 50\n" in text
    (directory / "again.hcl").write_text(text)
    assert run("job", "convert", "again.hcl").out == document


def test_the_schema_for_editors_is_printed(run: Run) -> None:
    schema = json.loads(run("job", "schema").out)
    assert schema["$defs"]["Task"]["properties"]["Driver"]


@pytest.mark.parametrize("flags", [(), ("-short",)], ids=str)
def test_example_jobs_are_valid_and_formatted(run: Run, flags: tuple[str, ...]) -> None:
    assert run("job", "init", *flags, "new.hcl").code == 0
    ran = run("job", "validate", "new.hcl")
    assert ran.out == "Job validation successful\n" and "warning" not in ran.err
    assert run("fmt", "-check", "new.hcl") == (0, "", "")
    assert "already exists" in run("job", "init", "new.hcl").err


def test_example_quotas_parse_as_hcl_and_json(run: Run) -> None:
    assert run("quota", "init").out == "Wrote a starter quota specification to spec.hcl\n"
    assert run("quota", "init", "-json").out == "Wrote a starter quota specification to spec.json\n"
    assert run("fmt", "-check", "spec.hcl") == (0, "", "")
    written, same = read_block("spec.hcl", "quota"), read_block("spec.json", "quota")
    assert written["name"] == same["Name"]
    assert written["limit"]["region_limit"] == {"cpu": 4000, "memory": 8192}
    assert same["Limits"][0]["RegionLimit"] == {"CPU": 4000, "MemoryMB": 8192}


def test_job_init_uses_templates_stored_in_variables(run: Run, address: str) -> None:
    at = ("-address", address)
    assert "No job template is stored under nomad/job-templates" in run("job", "init", *at, "-list-templates").err
    run("var", "put", *at, "nomad/job-templates/small", "template=@right.hcl")
    assert run("job", "init", *at, "-list-templates").out == "small\n"
    assert run("job", "init", *at, "-template", "small", "new.hcl").code == 0
    assert Path("new.hcl").read_text() == Path("right.hcl").read_text()
    assert "cannot read the template 'large'" in run("job", "init", *at, "-template", "large").err
