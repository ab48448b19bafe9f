"""Imports objects of S3 or GCS as a version of named data, through an ordinary run.

`source.py` reads the URL and the user's credentials, and `sdk/data/bucket_import.py` submits and follows the run.

The run's program is `copy_objects.py`, with `listing.py`, `copier.py` and `progress.py`. A node may have another
release of orch, so the run uploads these modules. They import only each other, `common/integrations/buckets.py`,
`task/proxy_access.py`, the standard library and obstore, which every node's Python has.
"""
