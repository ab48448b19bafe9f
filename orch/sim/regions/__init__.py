"""Three federated regions on virtual time, running multi-region rollouts and overflow jobs.

Each region (`region.py`) is the production state store, broker, scheduler, deployment watcher and multi-region driver,
with fake nodes. Its Raft group is modelled by a log that commits after a delay; a leader change drops a suffix of the
uncommitted entries and all in-memory state. The `raft` and `cluster` simulations cover Raft itself.

`run.py` has the clients and the network, which partitions, and loses, delays and duplicates calls and replies.
`checkers.py` has the invariants, `outcomes.py` the expected end of a rollout, and `mutants.py` the injected bugs that
the checkers must find.
"""
