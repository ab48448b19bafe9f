"""A conda environment file as requirements for uv: its Python, its pip section, and its well-known packages."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.sdk.launch.pins.documents import items, normalized, text_of, texts
from orch.task.packages.requirements import lines_relative_to
from orch.task.packages.versions import is_specifier

FILES: Final = ("environment.yml", "environment.yaml")
SUFFIXES: Final = (".yml", ".yaml")
_SAME_NAME: Final = """
    absl-py accelerate albumentations astropy biopython black bokeh boto3 catboost click cloudpickle cython dask
    datasets diffusers dill einops fastai fastapi flake8 flask flax fsspec ftfy gensim gradio gym gymnasium h5py
    huggingface-hub hydra-core imageio imageio-ffmpeg ipykernel ipython ipywidgets jax jaxlib jinja2 joblib jupyter
    jupyterlab keras kornia librosa lightgbm lightning lxml matplotlib mlflow mypy netcdf4 networkx ninja nltk notebook
    numba numpy omegaconf onnx onnxruntime openpyxl optax optuna packaging pandas peft pillow pip plotly polars protobuf
    psutil pyarrow pydantic pytest python-dateutil python-dotenv pytorch-lightning pytz pyyaml rdkit regex requests rich
    ruff safetensors scikit-image scikit-learn scipy seaborn sentencepiece setuptools shapely six spacy sqlalchemy
    statsmodels streamlit sympy tabulate tensorboard tensorboardx tensorflow termcolor timm tokenizers toml torchaudio
    torchmetrics torchtext torchvision tqdm transformers typer typing-extensions wandb wheel xarray xgboost yacs zarr
"""
_ON_PYPI: Final = {
    **{name: name for name in _SAME_NAME.split()},
    "matplotlib-base": "matplotlib",
    "msgpack-python": "msgpack",
    "opencv": "opencv-python-headless",
    "py-opencv": "opencv-python-headless",
    "py-xgboost": "xgboost",
    "pytables": "tables",
    "pytorch": "torch",
    "pytorch-cpu": "torch",
    "pytorch-gpu": "torch",
}
"""Any other name may be a library in C, or belong to an unrelated package on PyPI."""
_MATCH_SPEC: Final = re.compile(r"(?:\S+::)?([\w.-]+)\s*(.*)")
_BUILD: Final = re.compile(r"(.*[\w*])(?:=|\s+)([\w*][\w.*+]*)")
_SELECTORS: Final = {
    "sel(linux)": "sys_platform == 'linux'",
    "sel(osx)": "sys_platform == 'darwin'",
    "sel(unix)": "",
}
"""No node of Windows has the `python` driver."""


class CondaEnvironment(NamedTuple):
    python: str
    """A specifier; empty for any version."""
    requirements: list[str]
    skipped: list[str]
    """What only conda could install or set."""
    builds: list[str]
    """The entries that are installed without their build string, their variant or their channel."""


def read(path: Path, root: Path) -> CondaEnvironment:
    """Paths in the requirements are relative to `root`. Raises: BadRequest."""
    import yaml

    try:
        document = yaml.load(text_of(path), yaml.BaseLoader)
    except (OSError, yaml.YAMLError) as error:
        raise BadRequest(f"cannot read {path}: {error}") from None
    if not isinstance(document, dict) or not isinstance(document.get("dependencies"), list):
        raise BadRequest(f"{path} is not a conda environment: it has no list `dependencies`")
    pip = [line for entry in items(document, "dependencies") for line in texts(entry, "pip")]
    from_pip = {normalized(line) for line in pip}
    python = ""
    requirements = []
    skipped = [f"the variable {name}" for name in document.get("variables") or ()]
    builds = []
    for entry, selector in _entries(items(document, "dependencies")):
        parts = _MATCH_SPEC.fullmatch(entry.strip())
        name = normalized(parts[1]) if parts else ""
        version = parts[2] if parts else ""
        version, build = split.groups() if (split := _BUILD.fullmatch(version)) else (version, "*")
        specifier = _specifier(version)
        marker = _SELECTORS.get(selector) if selector else ""
        if specifier is None or marker is None or not (name in _ON_PYPI or (name == "python" and not marker)):
            skipped.append(f"{selector}: {entry}" if selector else entry)
            continue
        if name == "python":
            python = specifier
        elif _ON_PYPI[name] in from_pip:  # conda runs pip last, so pip's version stays
            continue
        else:
            requirements.append(_ON_PYPI[name] + specifier + (f" ; {marker}" if marker else ""))
        if build != "*" or "::" in entry or name in ("pytorch-cpu", "pytorch-gpu"):
            builds.append(entry)
    directory = os.path.relpath(path.parent, root).replace(os.sep, "/")
    return CondaEnvironment(python, [*requirements, *lines_relative_to(directory, pip)], skipped, builds)


def _entries(dependencies: list[object]) -> Iterator[tuple[str, str]]:
    """Each entry apart from the lines of the pip section, with the key that the entry stands under, if any."""
    for dependency in filter(None, dependencies):
        if not isinstance(dependency, dict):
            yield str(dependency), ""
            continue
        for key in dependency:
            for entry in items(dependency, key):
                if key != "sel(win)" and not (key == "pip" and isinstance(entry, str)):
                    yield str(entry), key


def _specifier(version: str) -> str | None:
    """conda's `=1.2` as `==1.2.*`. None if Python's packaging has no such form."""
    if version in ("", "*", "=*"):
        return ""
    if exact := re.fullmatch(r"(={0,2})\s*(\d+(?:\.\d+)*)(\.?\*)?", version):
        is_prefix = exact[1] != "==" or exact[3]
        return f"=={exact[2]}" + ".*" * bool(is_prefix)
    return version.replace(" ", "") if is_specifier(version) else None
