"""Decides which work starts, waits or is rejected when a node or a server has less capacity than its users ask for.

- `backlog.py`: the order in which namespaces get the places of a pool. `common/limits/` applies that order to event
  loops and to threads.
- `seats.py`: protects a server from overload. Each route and each `Method` declares its class of work, and
  `model/work.py` gives each class its seats and its deadline. `common/rpc/admission.py` applies the decisions.

Both follow the rule of `model/tenants/shares.py`. A user's request is admitted once, by the server that receives the
request, so a rejection never follows an effect.
"""
