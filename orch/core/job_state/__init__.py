"""What became of a job. The servers decide that here, and waits, lists, the CLI, the SDK and the web UI only show it.

`state.job_state` gives the whole record from one snapshot, so no client joins several reads that could race.

- `allocs.py`       one allocation's health, and the words for its trouble
- `tally.py`        a job's allocations by health
- `condition.py`    the job's `State` and its cause, which is all that a list needs
- `holders.py`      the jobs that hold what a waiting job needs
- `requeues.py`     why work has returned to the queue
- `goals.py`        whether a wait has ended
- `submissions.py`  whether a later version has replaced the version that is waited for
- `releases.py`     which release of an endpoint serves, and what has become of the latest

How a finished job ended is its *outcome* (`core/state/workloads/outcome.py`). The state store itself needs the outcome,
for dependencies and webhooks, so the outcome lies below this package.
"""
