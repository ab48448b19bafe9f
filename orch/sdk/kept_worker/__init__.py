"""The caller's side of an open pool (`server/run_data/pool.py`): a job whose workers wait for further calls.

An executor (`executor.py`) has a pool of up to `max_workers`, and a function with `keep_warm` (`kept_workers.py`) has a
pool of one. Both add calls through `submissions.py`, and hold their job through `leases.py`. A function's `submit`
returns once its call is stored (`joint_submissions.py`). An executor's returns at once, and `dispatcher.py` sends the
calls in batches. `shared_blobs.py` stores the large data that those calls share.

A map needs none of this, because its pool has all calls from the start.
"""
