"""The state's queries about run data and named data, and the pinning of a job's inputs.

A version of named data is a set of ordinary records whose owner is no job (`model/run_data/named_data.py`), so the
store's rules cover names unchanged. A version passes these steps:

- Offer (`node/run_data/tasks/publishing.py`, `server/run_data/item_publishing.py`): before a task counts as successful,
  a manifest of only the published files is committed, because the state cannot read manifests.
- Publish (`core/state/apply/named_data.py`): the log entry that completes the job copies those records, before
  dependants are released. Without the records the job fails.
- Pin (`input_pins.py`): a reading job is itself rewritten to exact versions, at submission or while the job is still
  held for the job that publishes them. `core/operations/pinning.py` keeps the pins of a started batch job, and
  `core/state/apply/publications.py` keeps what purged dependencies have published.
- Read (`node/run_data/host/input_trees.py`, `node/task_hooks/inputs.py`): a node has one tree for each version, renamed
  when complete. A node attribute lists the trees for an implicit affinity (`core/scheduling/ask.py`).
- Share (`core/run_data/sharing.py`): another namespace gets the ranges of the version's files, and never the
  owner's chunks.
- Delete (`core/state/apply/named_data.py`): the version's users are found, and new jobs are checked, while the log
  entries are applied.
"""
