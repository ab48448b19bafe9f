"""Imports objects of S3 or GCS as a version of named data, through an ordinary run.

`source.py` reads the URL and the user's credentials, `copy_objects.py` is the run's program, and
`sdk/data/bucket_import.py` submits and follows the run.
"""
