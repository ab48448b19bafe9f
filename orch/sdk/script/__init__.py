"""The standard streams of a script or command whose submitter stays attached."""
