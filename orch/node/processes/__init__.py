"""Starts, finds, limits and pauses the processes of tasks, from the node agent's side.

`executor.py` talks to the supervisors (`node/supervisor/`), and `run_directory.py` reads their files. `cgroups.py`,
`freezer.py` and `task_processes.py` act on all processes of a task, and `cgroup_owner.py` finds the place for the
cgroups. `programs.py` and `detached.py` start helper programs.
"""
