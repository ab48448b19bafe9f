"""What the import of asyncssh does."""

import subprocess
import sys

PROGRAM = """
import ctypes.util, sys
from orch.cli.ssh.library_search import import_asyncssh

usual = ctypes.util.find_library
sys.addaudithook(lambda event, arguments: event == "subprocess.Popen" and print(arguments[1]))
import_asyncssh()
assert "asyncssh" in sys.modules and ctypes.util.find_library is usual
"""


def test_the_import_starts_no_process():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == ""
