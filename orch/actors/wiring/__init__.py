"""Connects the actors to the real world: the disks, drivers and processes of their host.

`node.py`, `scheduler.py` and `fake_nodes.py` each open one kind of actor. An `open_...` function returns a started
actor, and must be called inside an event loop. The functions are in separate modules, so that a worker imports only
what it runs.

- for a node: `caches.py`, `ledger.py`, `memory.py`
- for a server: `duties.py` is the table of all that runs in the background. The duties use `ray_duties.py`,
  `api_port.py`, `early_lookups.py`, `fast_failover.py`, `vitals.py`, `head_move.py` and `waiting_hosts.py`.
- for every actor: `log_setup.py`
"""
