"""The programs that `orch ssh` starts in a run. The CLI sends their source, so they always match the CLI's release.

Each is one file for the run's own Python, so it keeps to Python 3.9 and to the standard library.
"""
