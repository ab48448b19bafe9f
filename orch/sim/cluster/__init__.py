"""A whole cluster on virtual time: the real actors, on machines with fake tasks.

`world.py` starts and kills servers, schedulers and agents. Their calls go through `network.py`, which has Ray's
semantics: at most once, in order, and a call may fail although it was executed. Logs and snapshots are the real
implementations on an in-memory disk. `host.py` simulates a machine with the real task, restart and health logic.

`load.py` has clients that submit, update, scale, stop and dispatch jobs and drain nodes. `faults.py` injects faults.
`checkers.py` checks the state after every command: capacity, ports, devices, names, the rate of updates and drains,
deadlines, periodic launches, and that terminal statuses are final. After the last fault the cluster must converge, and
each job's history must be linearizable (`orch.sim.linearizable`).

`orch.sim.gangs`, `orch.sim.quotas`, `orch.sim.starvation` and `orch.sim.child_runs` add batch workloads with their own
invariants. `orch.sim.job_states` compares each job's state with a plain model.

`mutants.py` injects bugs to test the checkers; `orch sim -mutants` reports how soon each is found. Short searches miss
some mutants: stale node totals, stale tokens, duplicate names, capacity that is freed early, missed heartbeats, drain
deadlines, allocations of stopped jobs, and reordered requests.
"""
