"""Jobs that span regions: multi-region rollouts, and overflow.

Regions share no log, so both features are protocols of idempotent messages between Raft groups. The region that
receives a submission stores it and drives it. Each decision is in that region's log before a message announces it, so a
new leader resends the same messages, and a delayed message meets a fence: each submission and global stop has a stamp
from a hybrid logical clock, and a region rejects steps with an older stamp than it has seen. A region commits its
response to an offer, and repeats that response to every late or duplicate copy.

- `messages.py`     the messages, and the ACL check of the region that receives them
- `documents.py`    a region's copy of a job, and the check of a submission
- `strategy.py`     `max_parallel` and `on_failure`: what a rollout wants from each region next
- `rollouts.py`     the coordinator's side of a rollout; `parts.py` is each region's side
- `overflow.py`     the home region's side of an overflow job; `offers.py` is each candidate region's side
- `status.py`       the state of a job in all of its regions
- `driver.py`       which conversations are due, and garbage collection

A conversation is a generator that yields calls and receives reports. `server/regions/multiregion.py` runs conversations
over the network, and `sim/regions/` on virtual time (`orch sim -world regions`).
"""
