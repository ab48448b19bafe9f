"""A submitted job of any kind: its handle, its logs, its stored files, and whether a wait has reached its goal."""
