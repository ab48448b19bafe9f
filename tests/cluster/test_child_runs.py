"""A member's driver on a cluster under `orch up -secure`, with nothing left running on the laptop."""

import shutil
import sysconfig
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.support.team_cluster import team_cluster

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(400)]

SMALL = "-cpus 0.1 -memory 400MiB"
DRIVER = """
import ssl, urllib.request
import orch

@orch.function(cpus=0.1, memory="200MiB")
def square(number):
    return number * number

print(square.submit(3).result(), square.map(range(5), max_parallel=2).results())
files = orch.endpoint("files")
token = files.create_token("run")
request = urllib.request.Request(f"{files.url}/driver.py", headers={"Authorization": f"Bearer {token}"})
print(urllib.request.urlopen(request, context=ssl.create_default_context(cafile=files.ca_file)).status)
orch.run_command("sleep", "600", cpus=0.1, memory="100MiB").wait("running")
"""


def copy_dependencies(name, site):
    """An isolated task cannot follow the links through which a fresh host has orch's dependencies."""
    for requirement in map(Requirement, metadata.requires(name) or ()):
        if requirement.name in ("ray", "uv") or (requirement.marker and not requirement.marker.evaluate({"extra": ""})):
            continue
        for file in metadata.files(requirement.name):
            if file.parts[0] != ".." and not (site / file).exists() and file.locate().exists():
                (site / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(file.locate(), site / file)
        copy_dependencies(requirement.name, site)


def test_a_detached_driver_finishes_and_its_stop_reaches_its_children():
    with team_cluster("a") as team:
        copy_dependencies(
            "orch", Path(sysconfig.get_path("purelib", "venv", {"base": str(team.hosts.root / "a/venv")}))
        )
        (team.project / "driver.py").write_text(DRIVER)
        team.member(f"orch serve -name files {SMALL} -port 8000 python -m http.server 8000")
        driver = team.member(f"orch run -detach {SMALL} driver.py")
        assert not team.running("python", "laptop")
        team.member(f"orch wait {driver} || orch logs -stderr {driver} >&2")
        assert team.member(f"orch logs {driver}").splitlines() == ["9 [0, 1, 4, 9, 16]", "200"]

        listing = team.member("orch ls")
        rows = [line for line in listing.splitlines()[1:] if not line.startswith("files")]
        assert [row.partition("-")[0] for row in rows] == ["driver", "sleep", "square", "square"]
        assert all(driver in row for row in rows)
        assert {job["Owner"] for job in team.api("jobs")} == {"vision/member"}
        team.member("orch cancel driver")
        assert team.api(f"job/{rows[1].split()[0]}")["Stop"]
