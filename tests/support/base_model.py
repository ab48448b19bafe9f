"""The pretrained model of the training runs at real size."""

from __future__ import annotations

ENVIRONMENT = {"OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1", "GLOO_SOCKET_IFNAME": "lo"}
DOWNLOAD = """
import huggingface_hub, shutil
for name in ("config.json", "model.safetensors"):
    shutil.copy(huggingface_hub.hf_hub_download("distilbert/distilgpt2", name), name)
"""
