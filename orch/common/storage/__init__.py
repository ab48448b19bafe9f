"""What servers and nodes keep on disk: the Raft log, snapshots, identity, keys, audit log and node database.

Guarantee. Whatever `sync` returned for survives a crash of the process, the kernel or the power supply. Later
corruption of the log or a snapshot is detected and never served; the error names the file. The identity and the rows of
the node database have no checksum, so damage that leaves them readable goes unnoticed.

The write-ahead log is a series of preallocated segment files. Everything saved between two `sync` calls is one frame
with one checksum, written at once and followed by one fdatasync. Only the last frame can therefore be torn by a crash.
A torn frame is truncated, since it was never acknowledged. Any other unreadable frame is corruption, and the server
refuses to start: its peers have the entries, and may have counted this copy toward a quorum.

Unwritten parts of a segment are zeros, and frames contain no long runs of zeros. A torn frame thus lacks its end or
has a whole sector of zeros; a complete frame with a bad checksum has neither, and is corrupt.

A failed fdatasync is fatal, because the kernel may have dropped the data and report success next time. The log rejects
all further writes and the server stops. A full disk is detected one segment early, while a leader can still step down.

A snapshot is written to a temporary file, synced and renamed; the log then records a marker that names the snapshot.

Read `frames`, `segments`, `replay` and `wal` in that order, then `snapshots` and `data_dir` (locking and identity).
"""
