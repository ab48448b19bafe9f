"""Which versions a run reads that continues the checkpoint of another run."""

import pytest

from orch.core.state.run_data import named_data
from orch.model.errors import BadRequest
from orch.model.run_data.stored import RESUME_AFTER, Content
from tests.core.state.run_data.name_log import Log
from tests.core.state.run_data.name_world import NamedDataLog
from tests.support.cases import cases


def resuming(*earlier):
    world = NamedDataLog()
    world.store_record("j", "resume.0", kind="resume", inputs=earlier)
    return world


@cases(
    "earlier, written, pins",
    a_bare_name=(["model@2"], ["model"], ["model@2"]),
    a_tag=(["model@2"], ["model@best"], ["model@2"]),
    a_removed_tag=(["model@2"], ["model@gone"], ["model@2"]),
    the_own_namespace=(["model@2"], ["default/model"], ["model@2"]),
    a_number=(["model@2"], ["model@3"], ["model@3"]),
    a_new_name=(["corpus@1"], ["model"], ["model@3"]),
    a_change_at_an_earlier_resume=(["model@2", "model@1"], ["model"], ["model@2"]),
    a_name_beside_a_number=(["model@1", "model@2"], ["model", "model@1"], ["model@2", "model@1"]),
)
def test_pins_of_a_resumed_run_with(earlier, written, pins):
    world = resuming(*earlier)
    world.submit("j", inputs=written)
    assert world.inputs("j") == pins
    assert world.described("j")[0].origin.startswith("as in the resumed run") == (pins[0] in earlier)
    assert named_data.lineage_of(world.state, world.state.job("default", "j")) == tuple(dict.fromkeys(pins + earlier))


def test_a_deleted_or_ambiguous_version_is_rejected():
    world = resuming("model@2", "model@3")
    with pytest.raises(BadRequest, match="write the number of each"):
        world.submit("j", inputs=["model", "model@best"])
    world.delete("model", 2)
    with pytest.raises(BadRequest, match="resumed run has read model@2, but model@2 was deleted"):
        world.submit("j", inputs=["model"])


def test_a_run_waits_for_the_pin_of_the_dependency_that_it_resumes_from():
    world = NamedDataLog()
    world.submit("prepare", publish=["model"])
    world.submit("first", inputs=["model"], publish=["model"], after=["prepare"])
    world.store_record("j", RESUME_AFTER, content=Content(size=5, inline=b"first"))
    world.submit("j", inputs=["model"], after=["first"])
    world.run("prepare", "model")
    world.store_files("first")
    world.run("first", "model")
    assert (world.inputs("j"), world.numbers("model")[-1]) == (["model@4"], 5)


@cases("step, pin", a_submission=(Log.submit, "model@1"), an_old_log_entry=(Log.register, "model@2"))
def test_level_6_pins(step, pin):
    log = Log(level=6)
    log.put("model")
    log.put("model")
    NamedDataLog.store_record(log, "j", "resume.0", kind="resume", inputs=("model@1",))
    step(log, "j", inputs=["model"])
    assert log.inputs("j") == [pin]
