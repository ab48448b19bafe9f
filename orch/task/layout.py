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
