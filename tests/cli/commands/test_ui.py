"""The page that `orch ui` names."""

import pytest


@pytest.mark.parametrize(
    ("words", "page"),
    [
        ("-namespace default /ui/jobs/web", "jobs/web"),
        ("-namespace * /ui/jobs/web", "jobs/web"),
        ("-namespace vision /ui/jobs", "jobs"),
        ("-namespace vision /ui/clients/1", "clients/1"),
        ("-region east /ui/queue?region=west", "queue?region=west"),
        ("-region east /ui/queue?a=b", "queue?a=b&region=east"),
    ],
)
def test_a_namespace_and_a_region_are_added_only_where_they_are_missing(run, words, page):
    assert run("ui", "-show-url", *words.split()).out.endswith(f"/ui/{page}\n")
