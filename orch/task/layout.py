"""The layout of a run's `local` directory, which tells orch's files from those that the program writes.

The program starts in `code`, so it reaches all of `local` through `..`. Whatever orch itself writes there while the
task runs is at or below one of `OWN_NAMES` and `OWN_MODULES`. The node knows all other files of orch: they are in the
upload's manifest, or are a worker's mark. So any further file is the program's.
"""

LOCAL = "local"
CODE = "local/code"
HOME = "local/home"
"""The home that orch makes for a user who has none."""
OWN = ".orch"
"""In `local`: orch's directory."""
OWN_NAMES = (OWN, ".orch-exception", ".orch-preparing", ".orch-resolution", ".orch-starts", ".orch-stdin-failed")
"""In `local`: all that orch creates there. A further file belongs into `OWN`."""
CALLS = "lib/orch_calls"
"""In `local`: a function and its arguments, which a kept worker changes."""
OWN_MODULES = (CALLS, "lib/orch_items", "lib/orch_task")
"""In `local`: orch's uploaded modules and their data."""
PACKAGES = f"{OWN}/packages"
"""In `local`: the environments that only this task uses."""
SENT = f"{OWN}/sent"
"""In `local`: all that is known of the files that `orch run -in` has sent. It goes when the upload is written again."""
SENT_FILES = f"{SENT}/files.json"
SENT_SINCE = f"{SENT}/since"
"""An empty file from just before the program's first start. An uploaded file with a later ctime may have an edit."""
RECEIVE_FILES = "orch-receive-files"
START_COMMAND = "orch-start-command"
"""As the first word of an exec's command, these two are requests to `enter.py`."""
ATTACH_TERMINAL = "orch-attach-terminal"
"""As the last word, it starts the command at once, since a terminal also shows the installation of packages."""
