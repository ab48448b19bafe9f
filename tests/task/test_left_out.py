"""Which names beside the upload are orch's own."""

import pytest

from orch.task import entry, exception_report, launch
from orch.task.calls import program, worker
from orch.task.items import item_plan
from orch.task.left_out import LeftOut
from orch.task.packages import release_packages
from orch.task.processes import standard_input

OWN_FILES = [
    *(exception_report.FILE, launch.PREPARING, worker.STARTS, release_packages.COPY, standard_input.FAILED),
    *(item_plan.LINES, f"lib/{program.DIRECTORY}/arguments", f"lib/{entry.PACKAGE}/entry.py", ".orch/bin/python"),
]


@pytest.mark.parametrize("name", [*OWN_FILES, ".orchard", ".orch-notes", "lib/orch_x", "lib/orch_tasks/a"])
def test_only_whole_names_are_orchs(name):
    assert LeftOut().has(f"local/{name}") == (name in OWN_FILES)
