"""A task's templates: rendered before the task starts, and re-rendered one by one when a dependency changes.

| module | job |
|---|---|
| `render.py` | one template: its source, dependencies and file |
| `manager.py` | all templates of a task, across restarts of the task and of the node agent |
| `watch.py` | polls while the task runs, and applies `change_mode` |
| `dependencies.py` | records what a rendering read, and detects changes |
| `lookups.py` | fetches many variables and services in few calls |
| `data.py`, `values.py` | the functions that read variables, services, files and the environment |
| `env_file.py` | the grammar of `env = true` templates |
| `task_files.py` | which files a template or artifact may read and write |
"""
