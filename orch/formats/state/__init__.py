"""Old formats of the Raft log and of snapshots. Everything here is pure.

| Module | Holds | Used by |
|---|---|---|
| `rows.py` | conversions of a snapshot's rows, for a start and for a restore | `core/state/snapshots/pieces.py` |
| `commands.py` | conversions of log entries | `model/encoding/codec.py` |
| `replay.py` | the rules by which old log entries are applied | `core/state/store.py` |
| `repairs.py` | work that an old release left undone | `server/leader/upgrades.py` |

During an upgrade, servers of the previous release hold the same rows unconverted. So a conversion may only fill in what
those servers derive when they read the row.
"""
