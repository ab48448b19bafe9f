"""The download of any stored tree: outputs, changes, a checkpoint, the files of items, or a version of named data."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

from orch.common.run_data.packing import Hash
from orch.common.run_data.transfer import Source
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.stored_trees import Tree
from orch.model.errors import OrchError
from orch.model.run_data.owners import JobOwner, VersionOwner
from orch.sdk.launch.downloads.checkout import Checkout
from orch.sdk.launch.transfers import shown


def download(
    owner: JobOwner | VersionOwner,
    tree: Tree,
    source: Source,
    directory: Path,
    warn: Callable[[str], None],
    digest_block: Hash = digest_of,
) -> list[str]:
    """Apply the tree below the directory, and return the names of the files and links that this has put there.

    Only the chunks of files that the directory lacks are fetched. `digest_block` is the hash of the tree's entries.
    Raises: OrchError.
    """
    name = owner.job_id if isinstance(owner, JobOwner) else owner.name
    checkout = Checkout(directory, name, digest_block=digest_block, is_mirror=isinstance(owner, VersionOwner))
    try:
        return checkout.apply(source, tree.written, tree.deleted, tree.unchanged)
    except OSError as error:
        path = shown(os.fsdecode(error.filename2 or error.filename or directory))
        raise OrchError(f"cannot write the output {path}: {error.strerror}; the servers still have it") from None
    finally:
        for note in checkout.notes():
            warn(note)
