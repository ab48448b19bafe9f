"""Pools: jobs whose workers wait for the calls that this program adds.

An executor (`executor.py`) has a pool of up to `max_workers`, and a function with `keep_warm` (`kept_workers.py`) has a
pool of one. Both add calls through `submissions.py`, and hold their job through `leases.py`. A function's `submit`
returns once its call is stored. An executor's returns at once, and `dispatcher.py` sends the calls in batches.
`shared_blobs.py` stores the large data that those calls share.

A map shares the worker loop, the call log, the growth of workers (`core/watchers/worker_ramp.py`) and the wait for
outcomes (`function/following.py`) with a pool. It does not add its calls to a pool, because they belong to its upload:

- The job exists with all its calls or not at all, so it can wait, move to another region or be repeated without its
  caller.
- The arguments last as long as the job, for `retry_failed`. A pool deletes them with each outcome.
- The number of calls is fixed, so the job fails with a call, and its workers leave as soon as no call is left.
"""
