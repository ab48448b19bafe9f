"""Moves and stores the chunks of run data, for servers, nodes and clients alike.

`core/run_data/` explains the store, and has its formats and decisions. A writer reserves chunks, sends the chunks that
the store lacks, reads each chunk back, and commits. The chunks go to the bucket, or to the threads of one server, which
writes a quorum of disks (`server/run_data/gateway.py`).

- `remote.py`      the store as nodes and clients see it
- `transfer.py`    sends and fetches chunks in parallel, within a fixed amount of memory
- `packing.py`     turns files into manifest entries, and entries into files' content
- `increments.py`  names a generation's unchanged chunks, so that the servers handle only the changes
- `wire.py`        the encrypted connections that carry chunks
- `disk.py`, `bucket.py`, `shared_directory.py`, `backup.py`: the places that hold chunks
- `index_file.py`  a server's SQLite copy of the chunk index

Chunks have connections of their own because Ray calls take several times the CPU time. Ray calls remain the fallback.
"""
