"""A job whose logs a test scripts, for the readers that continue after an outage."""

import orch


def in_turn(responses):
    """The next response, of which the last repeats. An exception is raised."""
    response = responses.pop(0) if len(responses) > 1 else responses[0]
    if isinstance(response, Exception):
        raise response
    return response


def frames(stream):
    """Each part of a stream is the log's next bytes, an exception to raise, or a function to call."""
    for part in stream:
        if isinstance(part, Exception):
            raise part
        if callable(part):
            part()
        else:
            yield {"File": "main.stdout.0", "Data": part}


class LoggingJob:
    """`streams` has the successive streams of each allocation's stdout. `started` and `allocs` are read in turn."""

    id = "run"
    namespace = "default"

    def __init__(self, *, started=(["a"],), allocs=([],), **streams):
        self.client = self.home = orch.Client("http://127.0.0.1:1")
        self.streams, self._started, self._allocs = streams, list(started), list(allocs)

    def _sources(self, task):
        may_grow = len(self._started) > 1
        return {(alloc_id, "main"): "" for alloc_id in in_turn(self._started)}, may_grow

    def _allocations(self):
        return in_turn(self._allocs)

    def log_frames(self, client, alloc_id, task, kind, *, follow):
        assert follow
        return frames(self.streams[alloc_id].pop(0) if kind == "stdout" else ())
