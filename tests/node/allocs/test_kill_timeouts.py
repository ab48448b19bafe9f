"""How long a node lets a stopped task take."""

from orch.config.settings.node_options import limits
from orch.model.values import HOUR, MINUTE, SECOND
from tests.node.mock_node import mock_job, mock_node, outcome, start
from tests.support import run_blocks
from tests.support.cases import cases

RUN = run_blocks.script(FetchesUpload=True)
LIMITED = {"max_kill_timeout": "30s"}


@cases(
    "orch, options, asked, granted",
    run=(RUN, {}, 5 * MINUTE, 5 * MINUTE),
    run_that_would_evade_its_time_limit=(RUN, {}, 100 * HOUR, HOUR),
    run_under_an_operators_limit=(RUN, LIMITED, 5 * MINUTE, 30 * SECOND),
    job_file=(None, {}, 5 * MINUTE, 30 * SECOND),
)
def test_the_kill_timeout_of_a(tmp_path, orch, options, asked, granted):
    with mock_node(tmp_path, options=options, **limits(options)) as node:
        runner = start(node, mock_job({"KillTimeout": asked}, orch=orch))
        node.stop(runner.alloc)
        assert outcome(runner) == "complete"
        assert [event.kill_timeout for event in runner.state.tasks["main"].events if event.kill_timeout] == [granted]
