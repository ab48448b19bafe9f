"""The relay: a small process for each replica of an endpoint, and the only way into the replica's network.

    ingress ──▶ a port of the host ──▶ relay ──▶ the program's port, in the replica's network

The relay copies bytes for callers that know its key. It also checks whether the program is ready and counts the open
connections, so neither routing nor draining needs the servers. Like a task, the relay outlives the node agent.

`wire` is the protocol, `encryption` protects it between hosts, `pipe` copies, `program` checks and connects, and
`server` joins these. They import only the standard library, `common/tls_layer.py` and `core/serving/health.py`, because
a waking endpoint waits for the imports.
`node/alloc_hooks/endpoint.py` is the agent's side.
"""
