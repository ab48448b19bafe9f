"""What follows from the declaration of a job field."""

import pytest

from orch.model.document import Items
from orch.model.jobs.fields import Duration, JobBlock, about
from orch.model.jobs.options import OrchBlock
from orch.model.values import NIL
from scripts import builder_keywords, job_schema


def test_the_schema_file_is_current() -> None:
    assert job_schema.PATH.read_text("utf-8") == job_schema.render(), "run `python -m scripts.generate`"
    for path, text in builder_keywords.render().items():
        assert path.read_text("utf-8") == text, "run `python -m scripts.generate`"


def test_an_attribute_that_is_not_given_holds_the_zero_value_of_its_type() -> None:
    class Probe(JobBlock):
        period: Duration = about("Time between probes.", default="5s")
        urls: Items[str] = about(json="URLs")
        limit: int | None = about()

    assert Probe().to_json() == {"Period": 0, "URLs": None, "Limit": None}
    assert Probe().urls is NIL


def test_a_new_field_of_an_orch_block_does_not_change_the_json_of_old_jobs() -> None:
    class Probe(OrchBlock):
        retries: int = about("Attempts after the first.")

    assert (Probe().to_json(), Probe(retries=2).to_json()) == ({}, {"Retries": 2})


def test_a_default_that_an_orch_block_could_not_store_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    class Probe(OrchBlock):
        retries: int = about(default=3)

    monkeypatch.setattr(job_schema, "Job", Probe)
    with pytest.raises(TypeError, match=r"Probe\.retries is left out when it is empty"):
        job_schema.render()
