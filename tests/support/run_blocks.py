"""A job's `orch` block, as JSON, for each kind of run. `shared` are further fields of the `run` block.

The job of a worker has no upload unless `FetchesUpload=False` says so, so that a node can run any program as a worker.
"""

from orch.model.jobs.options import JobOptions
from orch.model.values import MILLISECOND


def script(**shared):
    return {"Run": {"Script": {}, **shared}}


def shell():
    return {"Run": {"Shell": {}}}


def function(calls, **shared):
    return {"Run": {"Function": {"Calls": calls}, "FetchesUpload": True, **shared}}


def array(items, **fields):
    """`fields` are those of the array."""
    return {"Run": {"Array": {"Items": items, **fields}, "FetchesUpload": True}}


def kept_worker(milliseconds=60_000, **shared):
    return {"Run": {"KeptWorker": {"KeepWarm": milliseconds * MILLISECOND}, "FetchesUpload": True, **shared}}


def endpoint(release, **shared):
    return {"Run": {"Endpoint": {"Release": release}, **shared}}


def decoded(options):
    """The block as the attribute `orch` of a job."""
    return JobOptions.trusted(options) if options else None


def release_in(job):
    """The release that an endpoint's JSON names."""
    return job["Orch"]["Run"]["Endpoint"]["Release"]
