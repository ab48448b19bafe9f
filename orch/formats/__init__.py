"""All knowledge of what earlier releases have stored, and of what the previous release needs during an upgrade.

Only code that opens data imports this package; a contract in `pyproject.toml` lists that code. All other code sees
today's form. Each module here has the layer of its importer, so this package imports none of them.

- `state/`             the Raft log and snapshots, with the rules by which old entries are replayed
- `run_meta.py`        runs that keys of a job's `meta` describe; `run_documents.py` has the same for submitted JSON
- `run_data/`          blobs, tar archives, item listings and single results
- `unowned_stores.py`  run data stores and archives that name no cluster
- `node/`              a node's data directory
- `settings/`          settings that were not stored, or not checked
- `module_names.py`    the names in pickles and in Ray's stored actors
- `decorated.py`       how the task program of a stored upload recognizes a decorated function
"""
