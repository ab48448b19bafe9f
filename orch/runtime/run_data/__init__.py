"""A node's side of the run data store. `task_hooks/run_data.py` calls it, and `rundata/core/` has its decisions.

declared.py   what a task declares, and its place in a generation
restore.py    chooses a generation, and fills the task directory before the first start
writer.py     writes manifest entries as files
cache.py      the chunks and files of earlier uploads
baseline.py   remembers what the task started with
scanner.py    lists the task's files
snapshot.py   holds the files of a cut while they are uploaded
storer.py     takes and commits generations
transfers.py  waits for the store, and tells the user about progress and problems
"""
