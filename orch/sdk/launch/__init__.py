"""Launches runs: functions, scripts and commands that give their local result on a cluster, or name the difference.

A run is a batch job. Its upload has the project and `orch.task`, the code that prepares the environment and starts the
program on the node. Everything here runs on the submitter's machine:

- `project/`    adds the defaults of `pyproject.toml` to a run's settings
- `settings/`   checks a run's settings, and builds its job
- `slurm/`      reads the directives of a Slurm script
- `pins/`       reads what a project declares about its Python and its packages
- `functions/`  collects a function with its arguments, modules and globals
- `uploads/`    chooses and sends the files
- `downloads/`  brings outputs and checkpoints back

`orch run` leaves validation to the servers, unless its upload is large or its submission fails, because imports take
most of a small run's time. `orch.sdk` has the handles that users call.
"""
