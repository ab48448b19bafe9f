"""Small pure helpers that know nothing of jobs or nodes: addresses, backoff, globs, sizes, a cache and a timer heap."""
