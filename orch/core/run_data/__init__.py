"""The formats, messages and decisions of run data: uploads, checkpoints, outputs, results and the logs of job history.

Bytes are immutable *chunks*, named by their BLAKE3 digest (`chunks.py`). A *manifest* lists files in terms of chunks
(`manifest.py`). A *record* in the Raft log commits a manifest or a blob (`model/run_data/stored.py`). As in restic and
Xet, the chunks are written first, and the commit comes last. Chunks have a fixed size: a save changes all weights and a
log only grows, so content-defined chunks would find the same duplicates at the cost of a rolling hash.

- Cut (`cuts.py`, `saves.py`): all ranks list their files between two saves, and confirm the listing after a barrier.
- Judge (`lineage.py`, `model/run_data/generations.py`): a part records its origin and any suspicion. A guess only
  orders the generations, and the last good generation always stays.
- Restore (`restore_plan.py`, `own_files.py`): the node tries the generations in that order.
- Commit (`rules.py`, `core/state/apply/run_data.py`): the leader has seen every chunk durable. A generation exists once
  all ranks have committed.
- Fetch (`swarm.py`, `tracker.py`): each chunk travels down its own tree of the fetching nodes. The leader knows nodes
  and sets of files, but no chunks.

`protocol.py` declares the store's messages. The I/O is in `common/run_data/`, `server/run_data/` and `node/run_data/`.

The chunk index
---------------
As git packs its loose objects, the leader *folds* the rows of chunks into *segments* (`model/run_data/segments.py`). A
segment's row has the sizes and reference counts of its members as bit masks, so charges and deletions stay exact and
deterministic. Digests and object names are only in an immutable index object (`index_objects.py`), which each server
copies to SQLite. The reference counts stay out of that file: quotas and deletions would depend on a file outside the
log, and a snapshot would have to carry the file.

- Fold (`folds.py`, `core/state/apply/segments.py`): one log entry moves rows together with all of their references. The
  migration from level 4 is the same fold.
- Refer (`model/run_data/spans.py`, `common/run_data/increments.py`): a record lists addresses in the order of its
  manifest, so the record and the manifest together tell each member's digest.
"""
