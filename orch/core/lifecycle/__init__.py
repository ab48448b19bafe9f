"""The pure state machines of an allocation and its tasks.

An allocation on its node is one `alloc.AllocMachine`. The runtime feeds it events (a task started or exited, the
servers stopped the allocation, a timer fired) and executes the effects that it returns (`effects.py`). The machine
orders the starts and stops of tasks, and records the task events that users read (`events.py`), without secrets
(`redact.py`).

`restart.py` applies the restart policy, and `health.py` decides when an allocation of a deployment is healthy.
`hold.py` says which failures are held.
`disk_pressure.py` chooses the allocation that is evicted from a low disk.
"""
