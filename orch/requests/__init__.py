"""The operations behind the HTTP API's writes: each turns a request into Raft commands.

An operation is a pure function of the leader's state, plain arguments, and a `Context` with the time and new IDs. It
returns a `Decision`: the commands to write, and the response to send once they are applied. Operations on one subject
run one at a time on the newest state, so their checks still hold when the commands are written. An invalid request
raises a `UserError`, whose text the user reads.

`OPERATIONS` maps a name such as `job.register` to its function; each module registers its own with `@operation`.
"""

from orch.requests.base import OPERATIONS, Context, Decision, Subject, execute, operation, subject

__all__ = ["OPERATIONS", "Context", "Decision", "Subject", "execute", "operation", "subject"]
