"""Makes the calls of a function run.

`worker.py` makes the calls that it has claimed from the leader (`claims.py`), in a child process (`process.py`,
`program.py`). `kept_worker.py` is such a worker that waits for further calls.

A call imports cloudpickle only for more than plain data (`late_imports.py`).
"""
