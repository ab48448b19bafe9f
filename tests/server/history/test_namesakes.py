"""A job that takes the ID of a garbage-collected job leaves that job's files within reach."""

from orch.sdk.jobs.stored_files import Wanted, list_generations, take
from tests.server.history.archive_state import collected
from tests.support.history import OUTPUT, batch, world_of

JOB = "default", "nightly"


def test_the_files_of_an_earlier_job_are_generations_of_its_id(tmp_path):
    def downloaded(generation):
        directory = tmp_path / f"download-{generation}"
        take(world.client, JOB, Wanted(generation=generation), directory)
        return (directory / "model").read_text()

    with world_of(tmp_path, {}) as world:
        collected(world, "nightly", "echo first > local/model", task=OUTPUT)
        world.finish(batch("nightly", "echo second > local/model", task=OUTPUT))
        listed = list_generations(world.client, JOB)
        assert [(downloaded(row.id), row.is_default) for row in listed] == [("second\n", True), ("first\n", False)]
        assert downloaded("") == "second\n"
