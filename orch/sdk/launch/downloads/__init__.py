"""Brings a stored tree (`core/run_data/stored_trees.py`) to a local directory.

`download.py` has the one function that does so: `staging.py` fetches the files, and `checkout.py` puts them in place.
The tree comes from `sdk/jobs/stored_files.py` for a job, and from `versions.py` for named data. `mirror.py` adds what
an earlier download of another version has left.
"""
