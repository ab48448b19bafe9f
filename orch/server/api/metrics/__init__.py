"""The metrics that the API exports, as JSON and in Prometheus' text format.

`catalog.py` lists every metric, `access.py` selects what a token gets, and `formats.py` writes the formats. The other
modules compute the values.
"""
