"""Neither a second submission nor a purge changes which version a job reads."""

import pytest

from orch.core.state.run_data import explanations, named_data
from orch.model.command import JobDeregister
from orch.model.errors import BadRequest
from tests.core.state.run_data.name_log import Log
from tests.support.cases import cases


def training(reference, level=6):
    log = Log(level)
    log.put("corpus")
    log.tag("corpus", "best", 1)
    log.submit("train", inputs=[reference])
    log.start("train")
    log.put("corpus")
    log.tag("corpus", "best", 2)
    return log


@pytest.mark.parametrize(("reference", "level"), [("corpus", 6), ("corpus@best", 6), ("corpus", 5)])
def test_an_unchanged_submission_keeps_the_pins_of_a_started_job(reference, level):
    log = training(reference, level)
    (warning,) = log.submit("train", inputs=[reference])
    assert "keeps corpus@1" in warning
    assert (log.inputs("train"), log.state.job("default", "train").version) == (["corpus@1"], 0)


def test_an_update_in_place_keeps_the_pins_also_after_the_stored_job_was_sent_back():
    log = training("corpus@best")
    log.submit("train", inputs=["corpus@1"], Priority=60)
    log.tag("corpus", "best", 0)
    assert log.submit("train", inputs=["corpus@best"], Priority=70)
    assert log.inputs("train") == ["corpus@1"]


@pytest.mark.parametrize(
    ("before", "change"),
    [
        ("corpus@1", {"inputs": ["corpus"]}),
        ("corpus", {"inputs": ["corpus@best"]}),
        ("corpus", {"inputs": ["corpus@2"]}),
        ("corpus", {"inputs": ["corpus"], "publish": ["model"]}),
    ],
)
def test_another_reference_or_a_restart_pins_again(before, change):
    log = training(before)
    assert log.submit("train", **change) == ()
    assert log.inputs("train") == ["corpus@2"]


def test_a_job_that_has_not_started_or_has_finished_pins_again():
    log = Log()
    for number in (1, 2, 3):
        log.put("corpus")
        log.submit("train", inputs=["corpus"])
        assert log.inputs("train") == [f"corpus@{number}"]
        if number == 2:
            log.run("train")


def chain():
    log = Log()
    log.register("a", publish=["model"])
    log.run("a", "model")
    for name, dependency in ("ba", "cb"):
        log.register(name, after=[dependency])
        log.run(name)
    log.put("model")
    return log


@pytest.mark.parametrize("purged", ["a", "b", "ab", "ba"])
def test_a_purge_leaves_the_version_of_a_later_dependant(purged):
    log = chain()
    for name in purged:
        log.purge(name)
    log.register("reader", inputs=["model"], after=["c"])
    assert log.inputs("reader") == ["model@1"]
    for name in ("reader", "c", *sorted({"a", "b"} - set(purged))):
        log.purge(name)
    assert not log.state.rows("data_publications")


def test_a_dependant_of_a_purged_job_never_gets_the_version_of_an_earlier_namesake():
    log = chain()
    log.purge("a")
    log.register("a", publish=["model"])
    log.register("early", inputs=["model"], after=["c"])
    assert log.inputs("early") == ["model@1"]
    log.run("a", "model")
    assert named_data.publication(log.state, "default", "a").versions == (("model", 3),)
    log.purge("a")
    log.delete("model", 3)
    with pytest.raises(BadRequest, match="model@3 was deleted"):
        log.register("reader", inputs=["model"], after=["c"])


def test_the_level_before_stores_no_former_publication():
    log = Log(5)
    log.register("a", publish=["model"])
    log.run("a", "model")
    log.register("b", after=["a"])
    log.purge("a")
    assert not log.state.rows("data_publications")


@cases("level, stays", level_5=(5, False), level_6=(6, True))
def test_a_dependant_keeps_the_publication_of_a_collected_namesake_at(level, stays):
    log = Log(level)
    log.register("a", publish=["model"])
    log.run("a", "model")
    log.register("b", after=["a"])
    log.collect("a")
    log.register("a")
    assert bool(log.state.rows("data_publications")) == stays


def test_a_deletion_names_the_service_that_could_revert_to_the_version():
    log = Log()
    for _ in range(2):
        log.put("model")
        log.register("chat", inputs=["model"], Type="service")
    name = named_data.names(log.state)["default", "model"]
    notes = explanations.deletion_notes(log.state, name, named_data.versions_of(log.state, name)[:1])
    assert list(notes) == ["Job chat can no longer be reverted to its version 0"]


@cases(
    "level, before, change, inputs",
    service=(6, {"inputs": ["corpus"], "Type": "service"}, {}, ["corpus@2"]),
    other_tag_at_level_5=(5, {"inputs": ["corpus"]}, {"inputs": ["corpus@best"]}, ["corpus@2"]),
    other_name_at_level_5=(5, {"inputs": ["corpus"]}, {"inputs": ["other"]}, ["other@1"]),
    name_that_has_not_moved=(6, {"inputs": ["other"]}, {}, ["other@1"]),
    stop_is_not_pinned=(6, {"inputs": ["corpus"]}, {"inputs": ["deleted"], "Stop": True}, ["deleted"]),
)
def test_a_second_submission_gives_no_warning_for(level, before, change, inputs):
    log = Log(level)
    log.put("corpus")
    log.put("other")
    log.submit("train", **before)
    log.start("train")
    log.put("corpus")
    log.tag("corpus", "best", 2)
    assert log.submit("train", **{**before, **change}) == ()
    assert log.inputs("train") == inputs


def test_a_job_that_is_stopping_pins_again():
    log = training("corpus")
    log.apply(JobDeregister(namespace="default", job_id="train"))
    assert (log.submit("train", inputs=["corpus"]), log.inputs("train")) == ((), ["corpus@2"])


def test_a_job_waits_for_a_dependency_that_runs_again():
    log = Log()
    log.register("a", publish=["model"])
    log.run("a", "model")
    log.submit("b", inputs=["model"], after=["a"])
    log.start("b")
    log.register("a", publish=["model"], Meta={"run": "2"})
    assert (log.submit("b", inputs=["model"], after=["a"]), log.inputs("b")) == ((), ["model"])
