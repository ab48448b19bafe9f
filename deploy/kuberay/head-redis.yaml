# A patch for raycluster.yaml: the head keeps Ray's actors in your Redis, so a replaced head pod needs no `orch up`.
# Such a head is tested on loopback, not on Kubernetes. Set the address below, and create the cluster with the patch:
#
#   kubectl create secret generic orch-redis --from-literal=password=PASSWORD
#   kubectl apply -f deploy/kuberay/raycluster.yaml
#   kubectl patch raycluster orch --type merge --patch-file deploy/kuberay/head-redis.yaml
#   kubectl delete pods --selector ray.io/cluster=orch      # only new pods get the settings; then run `orch up`
spec:
  gcsFaultToleranceOptions:
    redisAddress: redis:6379
    redisPassword:
      valueFrom:
        secretKeyRef: { name: orch-redis, key: password }
