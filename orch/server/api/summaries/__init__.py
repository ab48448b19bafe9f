"""Compact summaries of the state for the web UI, so that a browser never downloads a whole table.

- `activity.py`  the counts and recent failures of `orch overview`
- `allocs.py`  an allocation's health and the cause of its failure; `alloc_lists.py` has the list
- `gpus.py`    GPUs by model and namespace, and the holders that a job waits for
- `jobs.py`    a job's health; `job_lists.py` has the list and the overview
- `job_index.py`  counts and orders of finished jobs, kept up to date
- `nodes.py`   capacity, reservations and GPU holders of each node
- `paging.py`  search, status filter, sort order and page of a list

Scans of whole tables are generators (`Steps`), so the server handles other requests between two steps.
"""
