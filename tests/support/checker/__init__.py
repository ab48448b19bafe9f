"""The world of the model checker in `tests/guarantees`.

`world.py` runs the production store, queues, scheduler, plan applier and watchers with scripted nodes. `scopes.py` has
the jobs, and `actions.py` what can happen to them.
"""
