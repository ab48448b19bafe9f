"""The lanes of the extended tests name tests that exist, and needs that the set-up knows."""

import re
import subprocess
from pathlib import Path

from scripts.lanes import LANES, is_in_lane, lane_of, lanes_of_file

ROOT = Path(__file__).parents[2]


def test_each_start_names_a_test_file_once():
    files = [path.relative_to(ROOT / "tests").as_posix() for path in ROOT.glob("tests/**/test_*.py")]
    starts = [start for lane in LANES.values() for start in lane.tests]
    assert len(starts) == len(set(starts))
    for path, _, test in (start.partition("::") for start in starts):
        assert any(file.startswith(path) for file in files), path
        assert not test or f"def {test.partition('[')[0]}(" in (ROOT / "tests" / path).read_text()


def test_several_lanes_can_share_a_file():
    file = "tests/guarantees/test_search.py"
    assert lanes_of_file(file) == {"guarantees", "sequences", "walks"}
    assert lane_of(f"{file}::test_every_sequence[batch]") == "sequences"
    assert lane_of(f"{file}::test_new") == "guarantees"


def test_the_longest_match_decides_and_no_test_is_left_out():
    assert lane_of("tests/drivers/test_guest.py::test_boot") == "guest"
    assert lane_of("tests/drivers/test_exec.py::test_start") == "containers"
    assert lane_of("tests/new_subject/test_new.py::test_new") == "core"


def test_the_lanes_of_rays_releases_repeat_the_ledger_the_evictions_and_the_slow_tests_of_ray():
    def lanes(test_id, **kind):
        return {name for name in LANES if is_in_lane(name, f"tests/{test_id}::test_one", **kind)}

    assert lanes("ledger/test_parking.py", is_extended=True, tests_ray=True) == {"ledger", "oldest", "newest"}
    assert lanes("deploy/test_evictions.py", is_extended=True, tests_ray=False) == {"evictions", "oldest", "newest"}
    assert lanes("cluster/test_readme.py", is_extended=True, tests_ray=True) == {"readme"}
    assert lanes("cluster/test_readme.py", is_extended=False, tests_ray=True) == {"oldest", "newest"}
    assert lanes("core/test_one.py", is_extended=False, tests_ray=False) == set()


def test_the_setup_installs_each_need():
    known = set(re.findall(r"\bis_needed (\w+)", (ROOT / "scripts/setup.sh").read_text()))
    assert known == {need for lane in LANES.values() for need in lane.needs}


def test_an_unknown_lane_is_rejected_with_the_names():
    done = subprocess.run([ROOT / "scripts/test.sh", "--lane", "gest"], capture_output=True, text=True)
    assert done.returncode == 2
    assert "gest" in done.stderr and "guest" in done.stderr
