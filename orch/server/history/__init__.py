"""Job history: the logs, outputs and final records of batch jobs, after their nodes and their state are gone.

The leader pulls logs from the nodes (`keeper.py`), so nothing on a task's path waits for history, and only servers
have the archive's credentials. `pieces.py` has the final records and the ends of logs, and `long_logs.py` the rest of
the logs. `uploads.py` decides what goes to the archive, and `archived.py` moves chunks there and back.
`checkpoints.py` separates checkpoints from outputs. `core/watchers/history.py` decides what is evicted.

The logs go into the run data store. A read of a garbage-collected job runs the usual routes on the job's final record
(`server/api/http/history.py`).
"""
