"""The store of run data: the real servers with their chunk files, and simulated gangs that write and read.

- `servers.py`   the servers, whose peer set changes, and their disks or the shared directory
- `jobs.py`      stands in for users and schedulers: places, stops, loses, purges and collects gangs
- `ranks.py`     stands in for nodes: follows the leader's cuts, and stores generations
- `names.py`     users who put, publish, read and delete named data, and what they were promised
- `releases.py`  users who release a service, and `schedules.py` those who replace a scheduled run
- `calls.py`     callers and kept workers, whose call logs the leader stores, and what they were promised
- `history.py`   runs that end, whose results the history keeper stores and evicts, and what their users were promised
- `allocs.py`    the allocations that these workloads place
- `client.py`    uploads, and downloads that check what they get
- `peers.py`     nodes that restore from each other, some of them wrong, hung or gone
- `faults.py`    faults, membership changes and snapshot restores
- `checkers.py`  what the store has promised, compared with the files and with every read

All chunks are small, so they travel in control messages, and not through the chunk port.
"""
