# Renders cloud-init documents that install orch and run `orch agent` under systemd. The module has no provider and
# creates nothing: pass its outputs as the user data of your hosts. See docs/reference/deployment.md.

terraform {
  required_version = ">= 1.3"
}

locals {
  common = merge(var.dedicated == null ? {} : { ray = { dedicated = var.dedicated } }, {
    data_dir   = "/var/lib/orch"
    region     = var.region
    datacenter = var.datacenter
    addresses  = { http = var.http_address }
    acl        = { enabled = var.acl_enabled }
  })

  server = {
    server = {
      enabled          = true
      bootstrap_expect = length(var.server_addresses)
      server_join      = { retry_join = var.server_addresses }
    }
    client = { enabled = var.servers_run_tasks }
  }

  # The prefix keeps a client group named "server" apart from the servers.
  configs = merge(
    { server = jsonencode(merge(local.common, local.server)) },
    {
      for name, group in var.client_groups : "client/${name}" =>
      jsonencode(merge(local.common, { client = merge(group, { enabled = true, servers = var.server_addresses }) }))
    },
  )

  # These packages would replace a host's Docker CE, so they are installed only if their program is missing.
  engines = { for name, program in { "runc" = "runc", "docker.io" = "dockerd" } : name => program if contains(var.packages, name) }

  # The wheel may be of an earlier release, which lacks the value "auto" or the whole setting.
  choose_mode = <<-EOT
    for mode in '"auto"' true; do
      echo "ray { dedicated = $mode }" > /etc/orch/auto.hcl
      if /opt/orch/bin/orch config validate /etc/orch > /dev/null 2>&1; then break; fi
      rm /etc/orch/auto.hcl
    done
  EOT

  source = var.wheel_directory == null ? "" : "--no-index --find-links '${var.wheel_directory}'"

  requirement = (var.wheel_directory != null
    ? "${local.source} orch"
    : "'${replace(var.wheel_url == null ? "" : var.wheel_url, "'", "%27")}'"
  )

  install = <<-EOT
    #!/bin/sh
    set -eu
    export DEBIAN_FRONTEND=noninteractive
    ${join("\n", [for name, program in local.engines : "command -v ${program} > /dev/null || apt-get install -y ${name}"])}
    /usr/local/sbin/orch-setup
    /usr/local/sbin/orch-environment ${local.source}
    /opt/orch/bin/pip install -c /opt/orch-constraints.txt ${local.requirement}
    ln -sf /opt/orch/bin/orch /usr/local/bin/orch
    (umask 077 && /usr/local/sbin/orch-token > /etc/orch/ray-token)
    [ -s /etc/orch/ray-token ] || { echo "token_command printed no token" >&2; exit 1; }
    ${var.dedicated == null ? local.choose_mode : ""}
    /opt/orch/bin/orch config validate /etc/orch
    systemctl daemon-reload
    systemctl enable --now --no-block orch
  EOT

  documents = {
    for name, config in local.configs : name => "#cloud-config\n${yamlencode({
      package_update = true
      packages       = distinct(concat(["python3-venv"], [for name in var.packages : name if !contains(keys(local.engines), name)]))
      write_files = [
        { path = "/etc/orch/agent.json", permissions = "0644", content = config },
        { path = "/etc/orch/extra.hcl", permissions = "0600", content = var.extra_config },
        { path = "/etc/systemd/system/orch.service", permissions = "0644", content = file("${path.module}/../orch.service") },
        { path = "/opt/orch-constraints.txt", permissions = "0644", content = file("${path.module}/../constraints.txt") },
        { path = "/usr/local/sbin/orch-environment", permissions = "0700", content = file("${path.module}/../environment.sh") },
        { path = "/usr/local/sbin/orch-setup", permissions = "0700", content = "#!/bin/sh\nset -eu\n${var.setup_command}\n" },
        { path = "/usr/local/sbin/orch-token", permissions = "0700", content = "#!/bin/sh\nset -eu\n${var.token_command}\n" },
        { path = "/usr/local/sbin/orch-install", permissions = "0700", content = local.install },
      ]
      runcmd = [["/usr/local/sbin/orch-install"]]
    })}"
  }
}
