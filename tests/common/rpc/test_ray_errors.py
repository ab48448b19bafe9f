"""An unreachable Ray head is no bug."""

import logging

from ray.exceptions import GetTimeoutError

from orch.common.rpc.ray_errors import log_retry


def test_only_a_bug_is_logged_with_a_traceback(caplog):
    for error in (GetTimeoutError("no\nresponse"), KeyError("x")):
        log_retry(logging.getLogger("retries"), "cannot list", error)
    logged = [(one.getMessage(), bool(one.exc_info)) for one in caplog.records]
    assert logged == [("cannot list; retrying: no response", False), ("cannot list; retrying", True)]
