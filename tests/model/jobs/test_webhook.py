"""Which jobs' ends reach their owner's own webhook."""

import pytest

from orch.model.jobs.job import Job
from orch.model.jobs.webhook import owners_webhook
from tests.support import run_blocks


@pytest.mark.parametrize(
    ("block", "parents", "webhook"),
    [
        (run_blocks.script(), (), "~ada"),
        (run_blocks.array(2), (), "~ada"),
        (run_blocks.script(), ("driver",), ""),
        (run_blocks.shell(), (), ""),
        (run_blocks.kept_worker(), (), ""),
        (None, (), ""),
    ],
)
def test_a_member_hears_of_runs_but_not_of_children_shells_or_pools(block, parents, webhook):
    job = Job.trusted({"ID": "train", "Orch": block}).changed(owner="vision/ada", parent_runs=parents)
    assert owners_webhook(job) == webhook
