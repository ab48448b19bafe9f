"""What Ray starts: the four actors of a cluster, and the wiring that gives them disks, drivers and the network.

| module | number | state |
|---|---|---|
| `server.py` | 1, 3, 5 or 7 | a Raft replica and the store; on the leader also `server/leader/` |
| `broker.py` | one per server | nothing durable: on the leader's host, the evaluations to assign |
| `scheduler.py` | 1 or more per server host | nothing durable: a view of the cluster that can be reloaded |
| `node.py` | one per host | the host's allocations, through `NodeRuntime` (`node/runtime.py`) |

Actors are plain classes that call each other by name (`server-1`, `scheduler-a`, `node-<id>`) through a `Peers` value
(`common/rpc/transport.py`). `common/protocols/` declares each actor's messages. `supervisor.py` runs the same classes
as Ray actors, which are detached, named `orch-...`, pinned to their host and restarted without limit. `entry.py` has
their entry points in a Ray worker. Actors make no decisions: any rule about jobs, nodes or allocations belongs in a
pure core.

`open_server` (`server.py`) assembles every server: in production, in tests and in the simulators. Its caller chooses
the transport, the clock and the background duties (`wiring/duties.py`). A scheduler does not wait for the plan
applier: the scheduler assumes that a plan is accepted (`inflight_plans.py`), and redoes what is rejected.
`fake_nodes.py` is an agent that simulates thousands of nodes.

- `wiring/`    assembles schedulers and node agents, and connects servers to their hosts
- `hosts/`     surveys and checks hosts, and starts actors there

Actors run on asyncio's own event loop, even where Ray would take uvloop (`common/platform/event_loop.py`): uvloop's
gain is below the variation between runs. The servers' threads do not use `SCHED_BATCH`. That policy gives about a tenth
more small jobs on shared cores, but a woken server would wait behind the host's tasks.
"""
