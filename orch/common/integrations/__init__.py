"""Clients of external systems: Vault, Consul, CSI plugins, identity providers and buckets.

`transport.py` is the HTTP layer of the Vault and Consul clients. `messages.py` builds protobuf classes from tables such
as `csi_messages.py`. `host_proxy.py` decides which requests use the host's proxy, and `outside_session.py` applies that
to aiohttp.

Throughout orch, async code makes HTTP requests with aiohttp. Blocking code uses `http.client`: directly, through
`urllib.request`, or through urllib3 for Vault, Consul and artifacts. `requests` appears only as the base of the Docker
SDK. Four modules write an HTTP/1.0 request themselves:

- `task/node_api.py`, because importing `http.client` would delay every Python run
- `node/supervisor/follow.py`, because one thread waits for the response, the container's exit and the control socket
- `drivers/containers/download.py`, because a stalled pull polls for cancellation, and `http.client` cannot resume a
  read after a timeout
- `server/regions/probe.py`, because the diagnosis needs the peer's certificate and the exact TLS error
"""
