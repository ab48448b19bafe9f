"""A conda environment file as requirements for uv: its Python, its pip section, and its well-known packages."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.runs.pins.documents import items, normalized, texts
from orch.runs.task.requirements import lines_relative_to, text_of
from orch.runs.task.versions import is_specifier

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


class CondaEnvironment(NamedTuple):
    python: str
    """A specifier; empty for any version."""
    requirements: list[str]
    skipped: list[str]
    """What only conda could install or set."""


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
    for entry in filter(None, texts(document, "dependencies")):
        parts = _MATCH_SPEC.fullmatch(entry.strip())
        name = normalized(parts[1]) if parts else ""
        specifier = _specifier(parts[2]) if parts else None
        if specifier is None or name not in ("python", *_ON_PYPI):
            skipped.append(entry)
        elif name == "python":
            python = specifier
        elif _ON_PYPI[name] not in from_pip:  # conda runs pip last, so pip's version stays
            requirements.append(_ON_PYPI[name] + specifier)
    directory = os.path.relpath(path.parent, root).replace(os.sep, "/")
    return CondaEnvironment(python, [*requirements, *lines_relative_to(directory, pip)], skipped)


def _specifier(version: str) -> str | None:
    """conda's `=1.2=build` as `==1.2.*`. None if Python's packaging has no such form."""
    if version in ("", "*", "=*"):
        return ""
    if exact := re.fullmatch(r"(={0,2})\s*(\d+(?:\.\d+)*)(\.?\*)?(?:[=\s]\S+)?", version):
        is_prefix = exact[1] != "==" or exact[3]
        return f"=={exact[2]}" + ".*" * bool(is_prefix)
    return version.replace(" ", "") if is_specifier(version) else None
