# The ACL policy of Prometheus's token, which shows all metrics. See docs/monitoring.md.
namespace "*" {
  capabilities = ["list-jobs"]
}

node {
  policy = "read"
}

operator {
  policy = "read"
}

quota {
  policy = "read"
}
