"""Allocation directories and host volumes: layout, file access and migration.

`alloc_dir.py` defines the layout. `confined.py` makes access safe in a directory that a task controls, and `files.py`
and `follow.py` serve the file API through it. `task_overlay.py` puts a shared tree under a task's directory.
`host_volumes.py` creates dynamic host volumes. `disk_space.py` and `disk_health.py` measure the disk. `spool.py` keeps
the job history that the servers or the archive still lack.
"""
