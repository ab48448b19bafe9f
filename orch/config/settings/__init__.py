"""The settings that actors start with, and their durable copy on the servers' disks.

`records.py` defines each actor's constructor argument, and `stored.py` keeps the cluster's settings. `disk_state.py`
reads a stopped server's state. `node_options.py` checks node options, and `address_templates.py` evaluates
go-sockaddr templates on each host. `ray_settings.py` has the variables that Ray needs.
"""
