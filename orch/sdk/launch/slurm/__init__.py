"""Runs a Slurm batch script as it is written, or rejects it before anything is queued.

- `directives.py`    reads the `#SBATCH` lines as sbatch does
- `values.py`        Slurm's notations for times, sizes and signals
- `resources.py`     the nodes, tasks, CPUs, GPUs and memory that the directives ask for
- `script_body.py`   the commands of a script that need a Slurm site, and the shell's variables that it reads
- `script_edits.py`  what those commands do in the task
- `batch_script.py`  the settings of the run

`task/slurm/` is what the script finds in its task.
"""
