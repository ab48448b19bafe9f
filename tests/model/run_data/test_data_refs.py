"""How references to named data, inputs and published paths are read and compared."""

import pytest

from orch.model.errors import BadRequest
from orch.model.run_data.data_refs import (
    DataRef,
    Input,
    OutputRef,
    Publish,
    cache_key,
    check_tag,
    is_same_data,
    parse_source,
    sources_of,
    stored_paths,
)
from tests.support.cases import cases
from tests.support.state_commands import make_job


@cases(
    "text, source, is_pinned",
    name=("images", DataRef("images"), False),
    number=("images@12", DataRef("images", 12), True),
    tag=("images@v1.2", DataRef("images", tag="v1.2"), False),
    shared_version=("team/images@1", DataRef("images", 1, namespace="team"), True),
    output=("job:train:out/best", OutputRef("train", "out/best"), False),
    pinned_output=("job:train@7:out", OutputRef("train", "out", 7), True),
    job_with_an_at_sign=("job:train@home:out", OutputRef("train@home", "out"), False),
)
def test_a_source_is_read_and_written_as_the_same_text(text, source, is_pinned):
    given = Input.parse(f"{text}:local/in")
    assert (given, str(given), given.source.is_pinned) == (Input(source, "local/in"), f"{text}:local/in", is_pinned)


def test_an_output_is_named_without_its_dot_and_its_slash():
    assert parse_source("job:train:./out/") == OutputRef("train", "out")


@cases(
    "parse, text, error",
    reserved_name=(parse_source, "job", "is reserved"),
    name_with_a_leading_dot=(parse_source, ".images", "not a name"),
    long_name=(parse_source, "n" * 129, "not a name"),
    empty_namespace=(parse_source, "/images", "does not name data"),
    version_0=(parse_source, "images@0", "does not name a version"),
    empty_version=(parse_source, "images@", "does not name a version"),
    output_without_a_job=(parse_source, "job::out", "lacks a part"),
    job_without_an_output=(parse_source, "job:train", "lacks a part"),
    tag_that_looks_like_a_number=(check_tag, "1st", "not a tag"),
    input_without_a_path=(Input.parse, "images:", "an input is"),
    input_without_a_source=(Input.parse, "images", "an input is"),
    published_name_without_a_path=(Publish.parse, "model", "is NAME:DIR"),
    published_path_without_a_name=(Publish.parse, ":out", "is NAME:DIR"),
    published_version=(Publish.parse, "model@2:out", "its own namespace"),
    published_name_of_another_namespace=(Publish.parse, "team/model:out", "its own namespace"),
    published_reserved_name=(Publish.parse, "job:out", "is reserved"),
)
def test_rejected(parse, text, error):
    with pytest.raises(BadRequest, match=error):
        parse(text)


@cases(
    "first, second, is_same",
    versions=("images@1", "images@best", True),
    names=("images@1", "texts@1", False),
    namespaces=("images@1", "team/images@1", False),
    commits_of_an_output=("job:a@1:out", "job:a:out", True),
    outputs=("job:a:out", "job:a:logs", False),
    jobs=("job:a:out", "job:b:out", False),
    name_and_output=("a", "job:a:out", False),
    output_and_name=("job:a:out", "a", False),
)
def test_whether_the_data_is_the_same_for_different(first, second, is_same):
    assert is_same_data(parse_source(first), parse_source(second)) == is_same


def test_a_cache_key_names_the_owner_and_the_version_whoever_reads():
    assert cache_key("reader", parse_source("team/images@1")) == cache_key("team", parse_source("images@1"))
    sources = map(parse_source, ("images@1", "images@2", "job:a@1:out", "job:a@2:out"))
    assert len({cache_key(namespace, source) for source in sources for namespace in ("one", "other")}) == 8


def test_what_a_task_stores_and_reads():
    options = {
        "Checkpoint": "local/c",
        "Outputs": ["local/out"],
        "Publish": ["model:local/model", "parts:./items/out"],
        "Inputs": ["images:local/a", "texts:local/b", "images:local/d"],
    }
    job = make_job(TaskGroups=[{"Name": "g", "Tasks": [{"Name": "main", "Orch": options}]}])
    assert stored_paths(job.task_groups[0].tasks[0]) == ["local/c", "local/out", "local/model"]
    assert sources_of(job) == [DataRef("images"), DataRef("texts")]
