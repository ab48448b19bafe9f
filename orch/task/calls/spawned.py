"""The main module of the processes that a call starts with `multiprocessing`: rebuilds the call's `__main__`."""

import sys

from .program import load

if __name__ == "__mp_main__":
    load(sys.modules[__name__])
