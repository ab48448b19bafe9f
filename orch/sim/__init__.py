"""Deterministic simulation with fault injection. A run depends only on its seed.

There are four simulations (`worlds.py`):

- `raft`: the Raft core on virtual time. The network drops, delays and duplicates messages, disks lose unsynced writes,
  processes pause and crash between any two effects, and operators change the membership at bad moments. A small shell
  stands in for the server (`server.py`), so that thousands of runs are cheap.
- `cluster`: the real actors, with their queues, watchers, schedulers, logs and snapshots, on a virtual-time event loop
  (`loop.py`). Nodes run fake tasks, and clients submit, scale, stop and drain (`cluster/`).
- `regions`: three federated regions with multi-region rollouts and overflow jobs (`regions/`).
- `rundata`: the real servers with their store of run data, gangs that write and read checkpoints, and kept workers
  (`run_data/`).

`orch sim -seed N` replays a run with its trace, and minimizes the run if it fails. Three things make bugs visible:

- Each run draws its own mix of faults and its own limits (`options.py`). Mild and harsh runs find different bugs, and
  large appends hide some bugs completely.
- The checkers (`checkers.py`) observe all servers and disks from outside. They test what an invariant means, not what
  the code does: could any server win an election without this committed entry?
- Injected bugs (`mutants.py`) measure the simulator: `orch sim -world raft -mutants` reports how soon each is found. A
  bug that is not found shows a missing fault. Figure 8 of the Raft paper, for example, needs leaders that are
  partitioned before their first entry is sent.

The product does not depend on this package; only the CLI imports it.
"""
