"""What a cluster and its hosts are told to be.

`files/` reads configuration files, Ray labels and flags into layers of named settings. `settings/` has the records that
actors start with, and the cluster's stored settings.
"""
