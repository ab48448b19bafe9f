"""Run data in the forms that preceded manifests and call logs.

| Module | Form | Written by | Read when |
|---|---|---|---|
| `blob_directories.py` | a directory of blobs for each job | 0.2.0, 0.3.0 | a server starts |
| `archive_names.py`, `tar.py`, `archives.py` | tar archives of checkpoints and outputs | 0.3.0 | a job's data is read |
| `collected.py` | a collected job's outputs and logs, in the archive or on a node | 0.3.0 | history needs them |
| `result_blobs.py` | one blob for each outcome of a call | 0.2.0 | the SDK reads results |
| `item_listings.py` | a listing of each item's outputs | 0.4.0 | an array's files are read |
| `whole_entries.py` | call log entries that contain their arguments | 0.6.0 | a call is granted |

The SDK reads listings through `listed_blocks.py`, and a server through `served_listings.py`.
"""
