"""Server options that a cluster may have stored or configured, and that no longer exist."""

from typing import Final

RETIRED_SERVER_OPTIONS: Final = ("acl.keep_regions_at_bootstrap", "archive.max_pending_mb", "history.log_kb")
