"""Everything that a program written against release 0.1.0 may use is still there."""

import json
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

from orch.cli import tree
from orch.compat import MOVES
from tests.compat import surface

RELEASED = json.loads((Path(__file__).parent / "v1" / "surface.json").read_text())


def breaks(old, new):
    """Whether a call that fitted the old parameters may not fit the new ones."""

    def positional(parameters):
        return [one.rstrip("=") for one in parameters if not one.endswith(":") and not one.startswith("**")]

    before, after = ({one.rstrip("=:"): one for one in parameters} for parameters in (old, new))
    newly_required = [
        name for name, one in after.items() if "=" not in one and "*" not in one and "=" in before.get(name, "=")
    ]
    return bool(
        before.keys() - after.keys() or newly_required or positional(new)[: len(positional(old))] != positional(old)
    )


def test_the_comparison_sees_a_break():
    assert not breaks(["a", "b=", "c:"], ["a=", "b=", "d=", "c:", "e=:"])
    for new in (["b=", "a", "c:"], ["a", "b", "c:"], ["a", "b="], ["a", "b=:", "c:"], ["a", "b=", "c:", "d:"]):
        assert breaks(["a", "b=", "c:"], new)


def test_python_names_take_the_same_calls():
    broken = {}
    for name, old in RELEASED["python"].items():
        try:
            new = surface.parameters(surface.resolve(name))
        except (ImportError, AttributeError) as error:
            broken[name] = str(error)
            continue
        if old is not None and (new is None or breaks(old, new)):
            broken[name] = f"{old} became {new}"
    assert not broken


def test_every_old_path_leads_to_the_present_object():
    for old, new in MOVES.items():
        find = surface.resolve if ":" in old else import_module
        assert find(old) is find(new), old


def test_an_old_path_works_as_the_first_import():
    program = (
        "from orch.spec.hcl.functions_text import *; from orch.agent.settings import PretendedSettings as P; print(P)"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert "FakeNodeSettings" in done.stdout


def test_commands_keep_their_flags():
    present = surface.commands()
    refused = getattr(tree, "UNSUPPORTED", ())  # these never worked, and still exit 1
    released = {name: flags for name, flags in RELEASED["commands"].items() if name not in refused}
    assert not released.keys() - present.keys()
    lost = {name: flags.items() - present[name].items() for name, flags in released.items()}
    assert not {name: flags for name, flags in lost.items() if flags}


def test_options_and_routes_remain():
    assert not set(RELEASED["options"]) - set(surface.options())
    old, new = ({re.sub(r"\{.*?\}", "{}", one) for one in routes} for routes in (RELEASED["routes"], surface.routes()))
    refused = {one for one in old if " /v1/quota" in one}  # every method gave 501; the quota API has only the real ones
    assert not old - new - refused


def test_a_job_is_copied_with_json_fields():
    from orch.model.job import Job

    job = Job.trusted({"ID": "web", "Priority": 10, "Meta": {"a": "1"}})
    copy = job.with_json({"Priority": 70, "Meta": None, "TaskGroups": [{"Name": "g"}], "Unknown": 1})
    assert (copy.id, copy.priority, copy.meta, copy.task_groups[0].name) == ("web", 70, {"a": "1"}, "g")
    assert job.priority == 10
