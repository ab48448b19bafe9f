"""A project's defaults for the settings of runs: the table `[tool.orch]` of `pyproject.toml`, with its profiles.

- `defaults.py`   finds the file, and completes a run's settings; a project without the table loads nothing else
- `table.py`      reads and checks the table
- `merging.py`    decides which of the table's settings a run takes
- `exposure.py`   says what the settings would send from this machine, or open on it
- `trust.py`      keeps what the user has allowed

The file may come from a stranger's repository, so each setting declares in `Setting.in_project` what the file may do
with it. The user allows single actions, and not a file or its hash: an edit of `memory` then asks for nothing, and a
pull that adds a secret asks again.
"""
