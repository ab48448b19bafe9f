"""The leader's watchers: state machines that turn time and node updates into commands.

A watcher decides but never writes. It reads a snapshot of the state, keeps only what the state does not hold (a timer,
a pending batch), and returns the commands to propose. The watcher sees an applied command in the state, like any other
reader. A lost command is therefore decided again, an applied command is not, and a new leader restores every watcher
from the state alone.

Stateful watchers (deployments, drains, periodic launches, garbage collection) share four methods: `restore(snapshot,
now=...)` after an election, `observe(events, now=...)` after each command, `tick(snapshot, now=...)`, which returns
commands, and `next_wake()`, which is when to call `tick` if nothing changes earlier.

A new leader calls `restore` only after it has applied all entries of earlier terms. Otherwise a command of the previous
leader that is still to be applied would be decided a second time.

- `nodes.py`: the commands for node registration, status changes and drains
- `node_evals.py`: the jobs to re-evaluate after a node change
- `heartbeats.py`: heartbeat deadlines
- `autopilot.py`: server health, and the promotion and demotion of voters
- `drains.py`: the node drainer
- `migration.py`: how many allocations of a job may migrate now
- `deployments.py`: the deployment watcher, which promotes, fails or reverts
- `rollout.py`: its stateless rules
- `deployment_calls.py`: operators' actions on a deployment
- `clients.py`: allocation status updates from nodes
- `system_retries.py`: when a system job's failed allocation is replaced
- `periodic.py`: periodic launches
- `dispatch.py`: dispatch of parameterized jobs
- `root_keys.py`: the activation of prepublished root keys
- `watcher.py`: the methods that a leader calls on each watcher
- `gc.py`: garbage collection
- `retention.py`: the terminal records that schedulers still need
- `calls.py`: which worker of a `map` makes which call; claims and outcomes are logged as run data
- `kept_calls.py`: when the job of an executor or of `keep_warm`, a pool, takes calls, and how long its workers stay
- `kept_replacement.py`: whether a kept worker that has ended is replaced, and which call fails with it
- `item_replacement.py`: whether the items of a map or an array need a replacement for a worker that has ended
- `worker_ramp.py`: which workers start for the open calls of a map, an array or a pool
- `decisions.py`: the lines of the decision log, derived from the rows that each committed command changed
- `volume_claims.py`, `volumes.py`: granting and releasing CSI volume claims
"""
