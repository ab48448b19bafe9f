"""User accounts and file ownership."""

from __future__ import annotations

import os
import pwd
import sys

from orch.common.platform.types import Owner, StrPath, User
from orch.model.jobs.mapped_user import mapped_user

assert sys.platform != "win32"


def is_root() -> bool:
    """Whether this process can run tasks as other users and give files to them."""
    return os.getuid() == 0


def current() -> Owner:
    """The uid and gid of this process."""
    return os.getuid(), os.getgid()


def find(user: str) -> User | None:
    """The account with this name or number, or the IDs of a mapped user, who needs no account."""
    if mapped := mapped_user(user):
        account = find(str(mapped.uid)) or User(str(mapped.uid), mapped.uid, mapped.gid, "/")
        return account._replace(gid=mapped.gid, groups=mapped.groups)
    try:
        found = pwd.getpwuid(int(user)) if user.isdecimal() else pwd.getpwnam(user)
    except KeyError, ValueError, OverflowError:
        return None
    return User(found.pw_name, found.pw_uid, found.pw_gid, found.pw_dir)


def groups(user: User) -> list[int]:
    """All groups of an account."""
    found = os.getgrouplist(user.name, user.gid) if user.groups is None else [user.gid, *user.groups]
    return found[:16] if sys.platform == "darwin" else found  # macOS rejects a longer list


def give(file: int | StrPath, owner: Owner | None, *, dir_fd: int | None = None) -> None:
    """Change the owner of an open file or of a path, if this process is root. A symlink is not followed."""
    if owner is not None and is_root():
        os.chown(file, *owner, dir_fd=dir_fd, follow_symlinks=isinstance(file, int))


def make_private(path: StrPath) -> None:
    """Close a directory to all other users."""
    os.chmod(path, 0o700)  # noqa: PTH101


def set_mode(descriptor: int, mode: int) -> None:
    """Change the permissions of an open file."""
    os.fchmod(descriptor, mode)
