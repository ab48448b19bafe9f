"""Reserves a node's allocations in Ray, as `core/ledger/` decides.

- `keeper.py`: makes allocations wait for their reservations
- `feed.py`: this host's part of the servers' listing of Ray's free resources
- `holders.py`: which of Ray's actors and tasks hold the GPUs
- `ray_driver.py`: the environment of a task that is a Ray driver
"""
