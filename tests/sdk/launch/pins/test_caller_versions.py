"""Which `pip=` entries of a function take the caller's versions."""

import pytest

from orch.sdk.function.function_runs import checked_options
from orch.sdk.launch.pins import caller_versions
from tests.support.projects import write


@pytest.fixture(autouse=True)
def installed(tmp_path, monkeypatch):
    versions = {"kit": "1.2", "cpu_kit": "2.0+cpu", "own": "1.0", "forge": "3.0", "nightly": "2.0.dev1"}
    for name, version in versions.items():
        files = {"METADATA": f"Name: {name}\nVersion: {version}\n"}
        if name in ("own", "forge"):
            files |= {"direct_url.json": "{}", "INSTALLER": "conda\n" if name == "forge" else "pip\n"}
        write(tmp_path / f"{name}-{version}.dist-info", files)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(caller_versions, "_found", {})


def pip_of(**settings):
    return checked_options(settings).settings["pip"]


@pytest.mark.parametrize(
    ("entry", "pinned"),
    [
        ("kit", "kit==1.2"),
        ("Kit[fast] >= 1; os_name == 'posix'", 'Kit[fast]==1.2; os_name == "posix"'),
        ("kit==1.*", "kit==1.2"),
        ("cpu-kit", "cpu-kit==2.0"),
        ("forge", "forge==3.0"),
    ],
)
def test_an_entry_that_allows_the_callers_version_gets_it(entry, pinned):
    assert pip_of(pip=[entry]) == [pinned]


@pytest.mark.parametrize(
    "entry", ["kit==1.0", "kit>=2", "absent-here", "own", "nightly", "./libs/kit", "kit @ https://example.com/k.whl"]
)
def test_any_other_entry_stays(entry):
    assert pip_of(pip=[entry]) == [entry]


def test_a_requirements_file_chooses_the_versions():
    assert pip_of(pip=["kit", "-r pins.txt"]) == ["kit", "-r pins.txt"]
    assert pip_of(pip=["kit"], requirements="pins.txt") == ["kit"]
