"""Accepts the connections of the HTTP API, and limits what one client can hold.

`listener.py` accepts, and `connection_limits.py` counts. `grpc_relay.py` diverts the
connections of other regions. `serial_connection.py` gives aiohttp one request at a time, because in aiohttp's own queue
of pipelined requests, parse errors wait unseen and keep their data. The ingress uses that guard too, and
`turn_budget.py`, which limits what floods get of each turn of the event loop.
"""
