"""Functions with `keep_warm`, whose calls share the job of a worker that waits for further calls."""
