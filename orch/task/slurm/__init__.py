"""What a Slurm batch script finds in its task: the `SLURM_` variables, `srun` and `scontrol`.

As under sbatch, the script runs once, on the first node. The other members of a gang only wait for its *steps*, the
calls of `srun`. Running the script on every member would need no connections, but would repeat each line without
`srun` on every node.

- `options.py`       reads the options of sbatch and srun
- `job.py`           the job as the script sees it, and its variables
- `batch.py`         runs the script, and writes its log files
- `steps.py`         which tasks a step has, and where they run
- `srun.py`          runs a step
- `tasks.py`         the processes of a step on one node
- `peers.py`         the connections between the first node and the others
- `tls.py`           encrypts and authenticates those connections
- `shared_files.py`  copies the working directory's changes at the start and the end of a step
- `commands.py`      the programs on the script's `PATH`

`sdk/launch/slurm/` reads the script's directives.
"""
