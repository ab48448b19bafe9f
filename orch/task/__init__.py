"""The code that runs inside the task of a Python run.

The package travels with each run and starts in any image, as `orch_task`. So it imports only the standard library,
uses relative imports, and keeps to the syntax of Python 3.9. Windows imports it to submit a run, but its nodes offer no
`python` driver.

Imports take most of a small run's time in its task. So the modules that a call loads import neither `typing` nor
`pathlib`, and leave other slow imports to the code that needs them. `tests/sdk/test_warm_starts.py` checks this.
Likewise, a run whose packages are in the node's cache imports nothing that only an installation needs, such as `venv`,
`subprocess` and `shutil`.

`launch.py` prepares the environment and starts the work that `plan.py` describes:

- `packages/`   the run's Python and packages
- `processes/`  scripts, commands and the members of a gang
- `calls/`      functions, maps and kept workers
- `items/`      arrays
- `terminal/`   the terminal of a run that was typed on one
- `slurm/`      what a Slurm script expects of its job

`entering.py` records that environment, `enter.py` starts further commands there, and `receiving.py` takes files.
`layout.py` keeps orch's files apart from the program's, and `left_out.py` says which of the program's are no results.
`exception_report.py` tells the node what has ended the run's Python.
`pipes.py` moves bulk bytes through pipes. `proxy_access.py` leads downloads through the proxy of the host.
`user_text.py` is here because tasks read requirements files. All of orch decodes users' files with it.
"""
