"""Each Ray worker of the benchmark imports this module before its actor starts."""

from benchmarks.hosts import probe

probe.install()
