"""Chooses the files of a run or of named data, and sends them to the store.

`upload.py` builds a run's input from `project_files.py`, `libraries.py` and a part of the git repository
(`git_directory.py`). `upload_index.py` spares the reading of unchanged files, and `kept_surveys.py` the listing of
unchanged directories. `data_upload.py` sends named data. `ignored.py` and `credentials.py` say what stays behind.
"""
