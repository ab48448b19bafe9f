"""Starts, feeds and stops the processes of a run's program, on one node or as a member of a gang."""
