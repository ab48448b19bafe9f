# Ray's cluster launcher for orch, on fixed hosts with Debian 12 or Ubuntu 24.04 and root access over SSH.
# This machine and every host need rsync, which copies the file mounts before any setup command runs.
# Replace the addresses, then run in a checkout:
#
#   pip wheel --no-deps -w dist .
#   RAY_AUTH_MODE=token ray get-auth-token --generate > /dev/null
#   ray up deploy/ray-cluster.yaml
#   ray exec deploy/ray-cluster.yaml '. /opt/orch/ray.env && ray status'   # until all hosts are listed
#   ray exec deploy/ray-cluster.yaml '. /opt/orch/ray.env && orch up -servers 3'
#
# `orch up` is a step of its own because the head starts the workers only after `ray up` has returned.
cluster_name: orch

provider:
  type: local
  head_ip: 10.0.0.1
  worker_ips: [10.0.0.2, 10.0.0.3]

auth:
  ssh_user: root
  ssh_private_key: ~/.ssh/id_ed25519 # copied to the head, which logs in to the workers with it

# Keep both equal to the number of workers: the autoscaler must never remove a host that has a server.
min_workers: 2
max_workers: 2

file_mounts:
  /opt/orch-wheel: ./dist
  /opt/orch-constraints.txt: ./deploy/constraints.txt
  /opt/orch-environment.sh: ./deploy/environment.sh
  /root/.ray/auth_token: ~/.ray/auth_token

setup_commands:
  # torch.compile needs g++ and python3-dev. Debian's runc and docker.io would replace a host's Docker CE.
  - apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y python3-venv python3-dev g++ iptables containernetworking-plugins
  - command -v runc > /dev/null || DEBIAN_FRONTEND=noninteractive apt-get install -y runc
  - command -v dockerd > /dev/null || DEBIAN_FRONTEND=noninteractive apt-get install -y docker.io
  - sh /opt/orch-environment.sh && /opt/orch/bin/pip install -c /opt/orch-constraints.txt /opt/orch-wheel/orch-*.whl
  - chmod 600 /root/.ray/auth_token
  - >-
    printf 'export %s\n'
    'PATH=/opt/orch/bin:$PATH'
    RAY_AUTH_MODE=token
    RAY_gcs_rpc_server_reconnect_timeout_s=3600
    RAY_memory_monitor_refresh_ms=0
    RAY_worker_oom_score_adjustment=0
    RAY_worker_niceness=0
    RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL=minor
    RAY_health_check_timeout_ms=900000
    RAY_grpc_client_keepalive_time_ms=2147483647
    RAY_grpc_client_keepalive_timeout_ms=900000
    RAY_subscriber_timeout_ms=900000
    RAY_USAGE_STATS_ENABLED=0
    > /opt/orch/ray.env

head_start_ray_commands:
  - . /opt/orch/ray.env && ray stop
  - >-
    . /opt/orch/ray.env && ulimit -n 65536 &&
    ray start --head --port=6379 --object-store-memory=134217728 --autoscaling-config=~/ray_bootstrap_config.yaml

worker_start_ray_commands:
  - . /opt/orch/ray.env && ray stop
  - . /opt/orch/ray.env && ulimit -n 65536 && ray start --address=$RAY_HEAD_IP:6379 --object-store-memory=134217728
