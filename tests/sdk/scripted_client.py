"""A client whose responses a test lists."""

import orch
from orch.sdk.client.base import Meta, Reply
from tests.sdk.scripted_logs import in_turn


class ScriptedClient(orch.Client):
    """The last response repeats, and an exception is raised. `sent` has the body and the parameters of each request."""

    def __init__(self, *responses):
        super().__init__("http://127.0.0.1:1")
        self._responses, self.sent = list(responses), []

    def request(self, method, path, body, params):
        self.sent.append((body, params))
        return Reply(in_turn(self._responses), Meta())
