"""The layout of a run's `local` directory, which tells orch's files from those that the program writes.

The program starts in `code`, so it reaches all of `local` through `..`. Whatever orch itself writes there while the
task runs has a name that starts with `OWN` or `OWN_MODULES`. The node knows all other files of orch: they are in the
upload's manifest, or are a worker's mark. So any further file is the program's.
"""

LOCAL = "local"
CODE = "local/code"
HOME = "local/home"
"""The home that orch makes for a user who has none."""
OWN = ".orch"
"""In `local`: orch's directory, and the start of the names of orch's single files."""
OWN_MODULES = "lib/orch_"
"""In `local`: the start of the names of orch's uploaded modules and their data, which a kept worker changes."""
PACKAGES = f"{OWN}/packages"
"""In `local`: the environments that only this task uses."""
