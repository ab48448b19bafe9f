# A KubeRay cluster for orch: a Ray head, three servers with volumes, and two workers.
# It needs KubeRay 1.5 or newer, and its pods have not been run on Kubernetes.
# Build the image with the Dockerfile here, replace `orch:local` with its name in your registry, then:
#
#   kubectl create secret generic orch-ray-token --from-literal=token="$(openssl rand -hex 32)"
#   kubectl apply -f deploy/kuberay/raycluster.yaml
#   kubectl exec service/orch-api -- orch up -servers 3     # when all pods are ready, and after a head without Redis is replaced
#   kubectl exec service/orch-api -- orch context env       # the owner's token
#
# The pods have no privileges, so create teams with `orch team create NAME -unisolated`. head-redis.yaml adds Redis.
apiVersion: ray.io/v1
kind: RayCluster
metadata:
  name: orch
spec:
  headGroupSpec:
    labels: { orch/enabled: "false" }
    rayStartParams:
      num-cpus: "0"
      object-store-memory: "134217728"
    template:
      spec:
        containers:
          - &container
            name: ray
            image: orch:local
            resources:
              limits: { cpu: "2", memory: 4Gi }
            env: # `orch ray-env -short-health-checks`: a replaced pod has a new address
              - { name: RAY_AUTH_MODE, value: "token" }
              - { name: RAY_worker_niceness, value: "0" }
              - { name: RAY_DEFAULT_PYTHON_VERSION_MATCH_LEVEL, value: "minor" }
              - { name: RAY_memory_monitor_refresh_ms, value: "0" }
              - { name: RAY_worker_oom_score_adjustment, value: "0" }
              - { name: RAY_gcs_rpc_server_reconnect_timeout_s, value: "3600" }
              - { name: RAY_health_check_timeout_ms, value: "10000" }
              - { name: RAY_grpc_client_keepalive_time_ms, value: "300000" }
              - { name: RAY_grpc_client_keepalive_timeout_ms, value: "120000" }
              - { name: RAY_subscriber_timeout_ms, value: "300000" }
              - { name: RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S, value: "50" } # below the pods' grace period
              - { name: RAY_USAGE_STATS_ENABLED, value: "0" }
              - name: RAY_AUTH_TOKEN
                valueFrom:
                  secretKeyRef: { name: orch-ray-token, key: token }
  workerGroupSpecs: # a group has no volume claim template, so each server is a group
    - groupName: server-a
      replicas: 1
      minReplicas: 1
      maxReplicas: 1
      labels: { orch/server: "true" }
      rayStartParams:
        object-store-memory: "134217728"
        resources: '"{\"orch_host_a\": 1}"'
      template:
        metadata:
          labels: { orch-role: server }
        spec:
          terminationGracePeriodSeconds: 60
          securityContext: { fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
          containers:
            - <<: *container
              volumeMounts: [{ name: data, mountPath: /data }]
          volumes:
            - name: data
              persistentVolumeClaim: { claimName: orch-server-a }
    - groupName: server-b
      replicas: 1
      minReplicas: 1
      maxReplicas: 1
      labels: { orch/server: "true" }
      rayStartParams:
        object-store-memory: "134217728"
        resources: '"{\"orch_host_b\": 1}"'
      template:
        metadata:
          labels: { orch-role: server }
        spec:
          terminationGracePeriodSeconds: 60
          securityContext: { fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
          containers:
            - <<: *container
              volumeMounts: [{ name: data, mountPath: /data }]
          volumes:
            - name: data
              persistentVolumeClaim: { claimName: orch-server-b }
    - groupName: server-c
      replicas: 1
      minReplicas: 1
      maxReplicas: 1
      labels: { orch/server: "true" }
      rayStartParams:
        object-store-memory: "134217728"
        resources: '"{\"orch_host_c\": 1}"'
      template:
        metadata:
          labels: { orch-role: server }
        spec:
          terminationGracePeriodSeconds: 60
          securityContext: { fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
          containers:
            - <<: *container
              volumeMounts: [{ name: data, mountPath: /data }]
          volumes:
            - name: data
              persistentVolumeClaim: { claimName: orch-server-c }
    - groupName: workers
      replicas: 2
      minReplicas: 2
      maxReplicas: 2
      labels: { orch/server: "false" }
      rayStartParams:
        object-store-memory: "134217728"
      template:
        spec:
          terminationGracePeriodSeconds: 60
          containers:
            - <<: *container
              resources:
                limits: { cpu: "4", memory: 8Gi } # for GPUs, add nvidia.com/gpu, and raise cpu and memory
---
apiVersion: v1
kind: Service
metadata:
  name: orch-api
spec:
  selector: { ray.io/cluster: orch, orch-role: server }
  ports: [{ name: http, port: 4646 }]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: orch-server-a
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 20Gi }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: orch-server-b
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 20Gi }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: orch-server-c
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 20Gi }
