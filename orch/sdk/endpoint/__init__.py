"""Endpoints: submits a release (`serving.py`), and offers an endpoint's status and tokens (`endpoints.py`)."""
