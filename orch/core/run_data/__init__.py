"""The formats, messages and decisions of run data: uploads, checkpoints, outputs, results and the logs of job history.

Bytes are immutable *chunks*, named by their BLAKE3 digest (`chunks.py`). A *manifest* lists files in terms of chunks
(`manifest.py`). A *record* in the Raft log commits a manifest or a blob (`model/run_data/stored.py`). As in restic and
Xet, the chunks are written first, and the commit comes last. Chunks have a fixed size: a save changes all weights and a
log only grows, so content-defined chunks would find the same duplicates at the cost of a rolling hash.

- Cut (`cuts.py`, `saves.py`): all ranks list their files between two saves, and confirm the listing after a barrier.
- Judge (`lineage.py`, `model/run_data/generations.py`): a part records its origin and any suspicion. A guess only
  orders the generations, and the last good generation always stays.
- Restore (`restore_plan.py`, `own_files.py`): the node tries the generations in that order. `upload_trees.py` says
  which uploaded files come from a shared tree.
- Commit (`rules.py`, `core/state/apply/run_data.py`): the leader has seen every chunk durable. A generation exists once
  all ranks have committed.
- Fetch (`swarm.py`, `tracker.py`): each chunk travels down its own tree of the fetching nodes. The leader knows nodes
  and sets of files, but no chunks.
- Read (`current_files.py`, `stored_trees.py`, `places.py`): users see *trees*. A tree has an owner
  (`model/run_data/owners.py`), a role and plain entries. `server/api/routes/trees.py` lists and reads any tree, and
  `sdk/launch/downloads/` writes it.

`protocol.py` declares the store's messages. The I/O is in `common/run_data/`, `server/run_data/` and `node/run_data/`.

Versions of named data
----------------------
Small files share a chunk, their *pack*. A version's packs may also hold files that are not in the version: a run's
checkpoint beside its published directory, or files that an earlier version had.

- Reuse (`reuse.py`): `put` points at the previous version's packs for equal files, so removing or moving files stores
  almost nothing. Publishing does not: a version uses the chunks of its run's generation, whose readers may lack the
  permission to read the name.
- Share (`sharing.py`): another team therefore gets no stored chunk and no stored manifest. A pack's digest would let
  that team test guesses of the pack's other files, and a manifest also names what the run has deleted. The server
  streams a listing, in which the version's files of each pack form a *block*, and cuts a block out of its pack on
  request. A block is built from the ranges of listed files alone, so no check has to withhold anything.
- Read (`manifest_pages.py`): a manifest is one MessagePack value, as every release expects, but is read in pages.
  Only the manifests of several ranks are merged in memory, because the ranks' losing files are not shared either.

Packs of only one version's files would need no server between the reader and the store. But they would rule out reuse,
make publishing copy its files, and leave the versions that are already stored to a second mechanism.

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
