"""The items of an array: their outcomes, their logs and their output files."""
