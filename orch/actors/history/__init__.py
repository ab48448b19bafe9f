"""Job history: the logs, outputs and final records of batch jobs, after their nodes and their state are gone.

The leader pulls logs from the nodes (`keeper.py`), so nothing on a task's path waits for history, and only servers
have the archive's credentials. `uploads.py` copies to the archive, `overflow.py` moves to nodes what
waits for the archive beyond the servers' limits, and `pieces.py` reads from all three places.
"""
