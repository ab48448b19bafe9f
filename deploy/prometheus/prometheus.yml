# Scrapes an orch cluster and loads its alert rules. Replace the targets with your servers. See docs/reference/metrics.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: orch # alerts.yml selects `up` by this name
    metrics_path: /v1/metrics
    # A file beside this one, with the secret of a token that has policy.hcl. Without ACLs, remove this block.
    authorization:
      credentials_file: orch.token
    params:
      format: [prometheus]
      # Every server reports every node, so a dead server hides none. The rules and the dashboard count a node once.
      # With thousands of nodes, write "none": a scrape makes one call to each node.
      node_id: ["*"]
    static_configs:
      - targets: ["10.0.0.1:4646", "10.0.0.2:4646", "10.0.0.3:4646"]
