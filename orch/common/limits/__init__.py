"""Applies the rule of `model/tenants/shares.py` to what a node or a server has only so much of.

| Module | For | Under pressure |
|---|---|---|
| `slots.py` | what is held, and can be closed | the largest owner loses its newest slot, or is rejected |
| `turns.py` | work on an event loop | the namespace with the least running work goes next |
| `threads.py` | work on threads | the same |
| `deadlines.py` | work on a path that may hang | the caller gives up its seat and the lock of `prepare_lock.py` |

`core/limits/` decides the order of waiting work, and which requests an overloaded server rejects.
"""
