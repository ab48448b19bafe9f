"""The drivers that run a task as a process of the host: raw_exec, exec, java, python and qemu.

`supervised.py` has their base classes, `schema.py` their `config` keys, and `session.py` their exec sessions.
`process.py` is raw_exec. `isolated.py` is exec and java, with `bundle.py` and `task_root.py`. `python.py` and `qemu.py`
have helper modules with the same prefix.

No program runs in a cached Python environment. The driver mounts an overlay of the cache for the task
(`python_overlay.py`). Without an overlay, the task leases a copy (`task/packages/private_environment.py`).
"""
