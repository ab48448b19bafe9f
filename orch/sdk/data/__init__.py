"""Named data sets and models: `orch.data` and `Cluster.data`."""
