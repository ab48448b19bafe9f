"""Restores one task's files before its start, and stores its checkpoint and outputs.

- `declared.py`      the paths that a task declares, and its place in a generation
- `restore.py`       chooses a generation, and fills the task directory
- `upload_tree.py`   finds or builds the shared tree that has most of a large upload
- `baseline.py`      remembers what the task started with, and has stored since
- `sent_files.py`    adds the files of `orch run -in` to that baseline
- `polls.py`         the timers of a running task
- `storer.py`        takes a rank through the rounds of its generations
- `declarations.py`  the saves that a program declares complete
- `capture.py`       chooses how to hold the files still, with `pauses.py` and `snapshot.py`
- `uploader.py`      sends the files, and commits them
- `transfers.py`     waits for the store, and tells the user about progress and problems
- `publishing.py`    prepares the published paths for a start, and commits what a successful task publishes
- `item_data.py`, `item_saves.py`: the files and checkpoints of an array's items

A task with a writer is paused while its files are copied (`node/processes/freezer.py`). A declared save blocks the
program instead. For an array, the node writes the uploaded files again that an item has changed, and stores each item's
checkpoint as a generation of the item's own slot (`node/task_hooks/items.py`).
"""
