"""Configuration files, Ray labels and flags as layers of named settings.

`syntax` parses a file (HCL 1 or JSON), `nomad_keys` lists the keys of Nomad's agent configuration, and `loader` turns
each key into a setting, a warning or an error. `layers` defines the settings and how layers combine; `labels` reads a
layer from Ray labels. Every command that takes `-config` calls `load`.
"""

from orch.config.files.layers import Layer, Setting
from orch.config.files.loader import Config, HostConfig, host_paths, load
from orch.config.files.syntax import ConfigError

__all__ = ["Config", "ConfigError", "HostConfig", "Layer", "Setting", "host_paths", "load"]
