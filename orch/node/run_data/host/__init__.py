"""The run data that all tasks of a host share, and the code that reads and writes task directories.

- `cache.py`        the chunks and files of earlier uploads
- `donors.py`       links a new tree's files from the name's other trees
- `input_trees.py`  one tree for each version of named data, and the trees of uploads
- `peers/`          fetches chunks from other nodes
- `scanner.py`      lists a task's files
- `writer.py`       writes manifest entries as files
"""
