"""The code that runs inside the task of a Python run.

The package travels with each run and starts in any image, as `orch_task`. So it imports only the standard library,
uses relative imports, and keeps to the syntax of Python 3.9. Windows imports it to submit a run, but its nodes offer no
`python` driver.

Imports take most of a small run's time in its task. So the modules that a call loads import neither `typing` nor
`pathlib`, and leave other slow imports to the code that needs them. `tests/sdk/test_warm_starts.py` checks this.
Likewise, a run whose packages are in the node's cache imports nothing that only an installation needs, such as `venv`,
`subprocess` and `shutil`.

For the same reason a call imports cloudpickle only for more than plain data (`late_imports.py`).

`launch.py` prepares the environment (`interpreters.py`, `packages.py`) and starts the work that `plan.py` describes.
`worker.py` makes the calls of a function run, which the worker claims from the leader (`claims.py`).
`kept_worker.py` is such a worker that waits for further calls.

An array is a `map` whose workers start a process for each call (`items.py`), so an item is no unit of scheduling. An
item's outcome has its exit code, holds or names its logs, and names the manifest in which the node has stored the
outputs of a batch of items (`item_record.py`). Between items the worker undoes what inotify has reported
(`item_space.py`). The worker's decisions about an item are in `item_rules.py`.
"""
