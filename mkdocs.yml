site_name: orch
theme:
  name: readthedocs
  highlightjs: false
hooks:
  - scripts/docs/hooks.py
validation:
  omitted_files: warn
  anchors: warn
nav:
  - index.md
  - Tutorials:
      - install.md
      - quickstart.md
      - tutorial.md
      - concepts.md
  - Running work:
      - scripts.md
      - checkpoints.md
      - python.md
      - interactive.md
      - jobs.md
      - batch.md
      - task-rules.md
      - outcomes.md
      - health.md
      - guarantees.md
      - history.md
      - run-data.md
      - notifications.md
      - ui.md
      - drivers.md
      - devices.md
      - templates.md
      - artifacts.md
      - troubleshooting.md
  - Operating a cluster:
      - deployment.md
      - platforms.md
      - queue.md
      - quotas.md
      - namespaces.md
      - nodes.md
      - bad-hosts.md
      - storage.md
      - vault.md
      - consul.md
      - federation.md
      - multiregion.md
      - security.md
      - recovery.md
      - upgrades.md
      - migration.md
      - clients.md
  - Reference:
      - reference/cli.md
      - reference/job.md
      - reference/python.md
      - reference/environment.md
      - configuration.md
      - metrics.md
      - logs.md
      - public.md
  - Internals:
      - semantics.md
      - benchmarks.md
