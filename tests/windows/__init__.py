"""Windows Python under wine. `test_*.py` run on Linux and drive it; `inside/` holds the tests that it runs itself."""
