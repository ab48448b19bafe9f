"""The I/O that several kinds of process share: RPC, storage and the operating system.

- `protocols/`     declares the messages between actors, which `rpc/` carries
- `storage/`       the Raft log, snapshots and the node database on disk
- `run_data/`      moves and stores the chunks of uploads, checkpoints and outputs
- `platform/`      what differs between Linux, macOS and Windows
- `limits/`        divides threads, connections and seats among namespaces and classes of work
- `interfaces/`    the Protocols of drivers, storage and external systems
- `integrations/`  clients of Vault, Consul, CSI plugins and identity providers
- `logs/`          orch's own log

`clock.py` supplies time and IDs to the pure cores. `workers.py` and `tasks.py` run threads and cancel asyncio tasks.
`telemetry.py` and `stalls.py` measure a server, and `installation.py` identifies the code that a process has loaded.
`imported_files.py` remembers the source of a user's modules. `tls_layer.py` encrypts an asyncio connection.
`http_forwarding.py` has what the HTTP proxies share.
"""
