"""The guarantees of `docs/guarantees.md`: a bounded model checker, and scenarios on the checker's world.

`world.py` runs the production store, queues, scheduler, plan applier and watchers with scripted nodes. `scopes.py` has
the jobs, `actions.py` what can happen to them, `properties.py` what must hold, and `search.py` tries every order.
"""
