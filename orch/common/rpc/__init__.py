"""How actors call one another: deadlines, batching, server selection, streams and tunnels.

`transport.py` calls an actor by name, with bytes and a deadline, and `dispatch.py` finds the receiver's handler. The
requests of one event loop turn share one Ray call for each peer, which returns as soon as any response is ready
(`batching.py`). Large messages travel in fragments, not through Ray's object store. Bulk messages use a second event
loop (`bulk.py`), and a server receives them in a Ray concurrency group. `ray_internals.py` has every private name of
Ray that orch uses, and `ray_releases.py` says on which releases orch trusts their behaviour.

- Nodes call any server (`server_pool.py`), so followers combine the calls of many nodes. Schedulers call the leader
  directly, while a follower reports a change of leader (`leader_route.py`).
- Raft's messages share Ray's queues with the nodes' calls. So a server wakes nodes in batches, at the pace of a read
  barrier (`wakeups.py`), and a large fleet spreads its retries (`server_pool.py`).
- Logs, files, exec sessions and forwarded ports are streams (`streams.py`), and so are the tunnels through which tasks
  reach the HTTP API (`tunnels.py`). A Ray call costs about 2 ms of CPU time for 90 kB, so a stream's bytes have a TCP
  connection of their own.

Rejected alternatives:

- Direct TCP connections are cheaper than Ray calls for messages too. But each actor would need a port of its own, and
  authentication that does not rest on a Ray call.
- If the broker received the bulk messages, the bytes would need a second authenticated hop to the server. A concurrency
  group already keeps those bytes off the server's loop.
"""
