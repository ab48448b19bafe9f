"""Brings a run's outputs and checkpoint back to a local directory.

`outputs.py` chooses the generations, `staging.py` fetches the files, and `checkout.py` applies the run's writes and
deletions. For named data, `versions.py` reads a version, and `mirror.py` makes a directory equal to that version.
"""
