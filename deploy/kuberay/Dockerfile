# The image of every pod in raycluster.yaml. In a checkout:
#
#   pip wheel --no-deps -w dist .
#   docker build -f deploy/kuberay/Dockerfile -t orch:local .
#
# Ray needs one Python patch release in all pods, so a rebuilt image must replace all pods together.
FROM python:3.14-slim

# KubeRay's probes call wget, and need the dashboard agent of ray[default]. torch.compile needs a compiler.
RUN apt-get update && apt-get install -y --no-install-recommends wget g++ && rm -rf /var/lib/apt/lists/*
COPY deploy/constraints.txt dist/orch-*.whl /tmp/install/
# A base image's own Ray is never replaced: the build fails unless constraints.txt names that release. orch needs 2.57 or newer.
RUN pip install --no-cache-dir -c /tmp/install/constraints.txt /tmp/install/orch-*.whl 'ray[default]' $(pip list --format=freeze | grep ^ray==)

# GKE mounts NVIDIA's driver here, and leaves the paths to the image.
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64 PATH=$PATH:/usr/local/nvidia/bin

COPY deploy/kuberay/pod.hcl /etc/orch/pod.hcl
RUN useradd --uid 1000 --create-home orch && install -d -o orch -g orch /data
USER 1000
