"""Job history: the logs, outputs and final records of batch jobs, after their nodes and their state are gone.

The leader pulls logs from the nodes (`keeper.py`), so nothing on a task's path waits for history, and only servers
have the archive's credentials. `pieces.py` has the final records and the ends of logs, and `long_logs.py` the rest of
the logs. `uploads.py` decides what goes to the archive, and `archived.py` moves chunks there and back.
`checkpoints.py` separates checkpoints from outputs. `core/watchers/history.py` decides what is evicted.

The logs go into the run data store. A read of a garbage-collected job runs the usual routes on the job's final record
(`server/api/http/history.py`).

The archive is not a part of the run data store, because a migration would be larger than the archive. An import needs
the archive's reader for as long as an old backup can be restored. Until an upgrade is finalized, the store takes no
long logs, so the writer would stay too. The store also has only one bucket, which nodes reach directly: an import would
move an `archive.url` of 30 days to that bucket, or to the disk of every server.
"""
