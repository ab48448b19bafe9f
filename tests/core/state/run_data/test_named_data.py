"""What the log decides about named data."""

import pytest

from orch.core.state.run_data import named_data, stored
from orch.core.state.run_data.input_pins import pin_inputs
from orch.core.state.snapshots import archive
from orch.model.command import (
    EvalUpdate,
    JobDeregister,
    JobRegister,
    NamespaceDelete,
    NamespaceUpsert,
)
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.run_data.data_refs import DataRef
from orch.model.run_data.named_data import (
    DataShareUpdate,
    DataTagUpdate,
)
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ANY_CLUSTER
from orch.model.tenants.security import Namespace
from tests.core.state.run_data.name_log import Log, job_of
from tests.support.history import batch
from tests.support.state_commands import make_eval


@pytest.fixture
def log():
    return Log()


def test_the_entry_that_completes_a_job_publishes_pins_and_releases(log):
    log.register("train", publish=["model"])
    log.register("other")
    log.register("evaluate", inputs=["model"], after=["train"])
    log.register("report", inputs=["model"], after=["evaluate", "other"])
    log.put("model")
    assert log.inputs("evaluate") == ["model"]
    log.run("train", "model")
    assert named_data.find_version(log.state, "default", DataRef("model")).create_index == log.store.index
    assert log.state.job_hold("default", "evaluate") is None
    log.put("model")
    log.apply(JobDeregister(namespace="default", job_id="train", purge=True))
    assert log.inputs("evaluate") == log.inputs("report") == ["model@2"]
    with pytest.raises(Conflict, match="model@2 is in use by evaluate, report"):
        log.delete("model", 1, 2)
    assert log.numbers("model") == (1, 2, 3)
    assert archive.digest(archive.load(archive.dump(log.store)())) == archive.digest(log.store)


def test_a_run_publishes_once_and_a_late_dependant_gets_that_version(log):
    log.register("train", publish=["model"])
    log.run("train", "model")
    log.put("model")
    log.apply(EvalUpdate(evals=(make_eval("again", "train"),)))
    log.finish_evals("train")
    log.apply(JobDeregister(namespace="default", job_id="train"))
    log.register("evaluate", inputs=["model"], after=["train"])
    assert (log.numbers("model"), log.inputs("evaluate")) == ((1, 2), ["model@1"])


def test_a_job_whose_files_are_missing_fails_and_publishes_none_of_its_names(log):
    log.register("train", publish=["model", "tokenizer"])
    log.register("evaluate", inputs=["model"], after=["train"])
    log.run("train", "model")
    assert log.outcome("train").message.endswith('no complete files for "tokenizer"')
    assert log.outcome("evaluate").status == "failed"
    assert not named_data.versions(log.state)


def test_a_dependant_fails_if_its_dependency_no_longer_publishes_the_name(log):
    log.register("train", publish=["model"])
    log.register("evaluate", inputs=["model"], after=["train"])
    log.register("train")
    log.run("train")
    assert 'input model: namespace "default" has no data named "model"' in log.outcome("evaluate").message


def test_two_dependencies_that_publish_one_name_are_ambiguous(log):
    log.register("a", publish=["model"])
    log.register("b", publish=["model"])
    with pytest.raises(BadRequest, match="the dependencies a, b all publish this name"):
        log.register("evaluate", inputs=["model"], after=["a", "b"])


def test_a_deletion_between_the_check_and_the_entry_rejects_the_submission(log):
    log.put("corpus")
    log.put("corpus")
    checked = pin_inputs(log.state, job_of("train", inputs=["corpus"])).job
    log.delete("corpus", 2)
    with pytest.raises(BadRequest, match="corpus@2 was deleted: the newest version is corpus@1"):
        log.apply(JobRegister(job=checked, eval=make_eval("e", "train")))
    assert log.state.job("default", "train") is None


def test_numbers_are_not_used_again_and_tags_end_with_their_version(log):
    log.put("model")
    log.apply(DataTagUpdate(namespace="default", name="model", tag="best", number=1))
    log.delete("model", 1)
    assert not stored.records(log.state)
    log.put("model")
    assert log.numbers("model") == (2,)
    with pytest.raises(NotFound, match='has no tag "best"'):
        named_data.find_version(log.state, "default", DataRef.parse("model@best"))


def test_each_child_of_a_template_pins_the_name_again(log):
    log.put("corpus")
    log.register("nightly", inputs=["corpus"], ParameterizedJob={})
    with pytest.raises(Conflict, match="in use by nightly"):
        log.delete("corpus", 1)
    log.put("corpus")
    log.register("nightly/dispatch-1", inputs=["corpus"], ParentID="nightly", Dispatched=True)
    assert (log.inputs("nightly"), log.inputs("nightly/dispatch-1")) == (["corpus"], ["corpus@2"])


def test_a_template_uses_the_version_that_its_dependency_has_published(log):
    log.register("train", publish=["model"])
    log.run("train", "model")
    log.register("nightly", inputs=["model"], after=["train"], ParameterizedJob={})
    log.put("model")
    with pytest.raises(Conflict, match="model@1 is in use by nightly"):
        log.delete("model", 1)
    log.delete("model", 2)


def test_another_team_prevents_a_deletion_only_while_the_name_is_shared(log):
    log.put("corpus")
    log.apply(NamespaceUpsert(namespaces=(Namespace(name="team"),)))
    log.apply(DataShareUpdate(namespace="default", name="corpus", reader="team", is_shared=True))
    log.apply(JobRegister(job=job_of("endless", inputs=["default/corpus"], Namespace="team")))
    with pytest.raises(Conflict, match="`orch data share -revoke corpus team`"):
        log.delete("corpus", 1)
    log.apply(DataShareUpdate(namespace="default", name="corpus", reader="team"))
    log.delete("corpus", 1)
    assert log.numbers("corpus") == ()


def test_a_namesake_of_a_reader_inherits_nothing_and_a_readers_jobs_are_not_named(log):
    team = NamespaceUpsert(namespaces=(Namespace(name="team"),))
    log.put("corpus")
    log.apply(team)
    log.apply(DataShareUpdate(namespace="default", name="corpus", reader="team", is_shared=True))
    log.apply(JobRegister(job=job_of("secret", inputs=["default/corpus"], Namespace="team")))
    with pytest.raises(Conflict, match="in use by a job of namespace team:"):
        log.delete("corpus", 1)
    log.apply(JobDeregister(namespace="team", job_id="secret", purge=True))
    log.apply(NamespaceDelete(namespaces=("team",), purges=True))
    log.apply(team)
    with pytest.raises(NotFound, match=r"shares no data named .*`orch data list`"):
        named_data.find_version(log.state, "team", DataRef.parse("default/corpus"))


@pytest.mark.parametrize(
    ("options", "fields", "message"),
    [
        ({"Inputs": ["corpus"]}, {}, "an input is NAME:DIR"),
        ({"Inputs": ["corpus@0:local/a"]}, {}, "does not name a version"),
        ({"Inputs": ["job:train:local/a"]}, {}, "job:JOB:OUTPUT:DIR"),
        ({"Inputs": ["corpus:/data"]}, {}, "is not a path below local/"),
        ({"Inputs": ["a:local/a", "b:local/a/b"]}, {}, "overlaps"),
        ({"Inputs": ["a:local/out/a"], "Publish": ["b:local/out"]}, {}, "overlaps"),
        ({"Inputs": ["a:local/a"]}, {"Orch": {"Regions": ["east"]}}, "stored in one region"),
        ({"Publish": ["model@3:local/out"]}, {}, "publishes the next version"),
        ({"Publish": ["model:local/a", "model:local/b"]}, {}, 'publishes "model" twice'),
        ({"Publish": ["model:local/a"]}, {"Type": "service"}, "publish needs a batch job"),
    ],
)
def test_a_job_with_wrong_entries_is_rejected(options, fields, message):
    assert message in prepare(batch("j", "true", task={"Orch": options}, **fields), ANY_CLUSTER).error
