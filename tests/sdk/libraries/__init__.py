"""Other libraries that run their work on the cluster."""
