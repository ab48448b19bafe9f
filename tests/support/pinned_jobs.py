"""The jobs of the fixtures in `tests/compat`."""

from __future__ import annotations

JOBS = {
    "plugin": """type = "system"
        task "t" {
          driver = "raw_exec"
          config { command = "/tmp/orch-fixture/plugin" }
          csi_plugin {
            id = "hostpath"
            type = "monolith"
          }
        }""",
    "web": """group "g" {
          update { min_healthy_time = "1ms" }
          scaling { max = 3 }
          network {
            port "http" {}
          }
          service {
            name = "web"
            port = "http"
            provider = "nomad"
          }
          volume "host" {
            type = "host"
            source = "scratch"
            sticky = true
          }
          volume "csi" {
            type = "csi"
            source = "data"
            access_mode = "single-node-writer"
            attachment_mode = "file-system"
          }
          task "t" {
            driver = "raw_exec"
            config {
              command = "/bin/sh"
              args = ["-c", "echo serving; exec sleep 1000"]
            }
          }
        }""",
    "report": """type = "batch"
        task "t" {
          driver = "raw_exec"
          config {
            command = "/bin/echo"
            args = ["VERSION"]
          }
        }""",
    "nightly": """type = "batch"
        periodic { crons = ["0 3 1 1 *"] }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
        }""",
    "worker": """type = "batch"
        parameterized { payload = "required" }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
        }""",
    "held": """type = "batch"
        orch {
          after = ["gang"]
        }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
        }""",
    "gang": """type = "batch"
        orch {
          gang = true
        }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
        }""",
    "publisher": """type = "batch"
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
          orch { publish = ["future:local/out"] }
        }""",
    "reader": """type = "batch"
        orch { after = ["publisher"] }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          orch { inputs = ["future:local/in"] }
        }""",
    "chat": """orch {
          endpoint {
            port = 8000
            check = "/health"
            min_replicas = 0
            max_replicas = 2
          }
        }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
        }""",
    "yielding": """type = "batch"
        orch { yield_to_endpoints = true }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
        }""",
    "watched": """orch {
          notify = ["team"]
        }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
        }""",
    "crowded": """update {
          min_healthy_time = "1ms"
          healthy_deadline = "5s"
          progress_deadline = "6s"
        }
        constraint { distinct_hosts = true }
        group "g" {
          count = 2
          task "t" {
            driver = "raw_exec"
            config {
              command = "/bin/sleep"
              args = ["1000"]
            }
          }
        }""",
    "sick": """reschedule {
          attempts = 0
          unlimited = false
        }
        update { progress_deadline = "0s" }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/false" }
          restart { attempts = 0 }
        }""",
    "single": """group "g" {
          disconnect {
            replace = false
            lost_after = "1h"
          }
          task "t" {
            driver = "raw_exec"
            config {
              command = "/bin/sleep"
              args = ["100VERSION"]
            }
          }
        }""",
    "everywhere": """multiregion {
          region "global" {}
          region "eu" {}
        }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
          resources { memory = 9000000 }
        }""",
    "purged": """type = "batch"
        task "t" {
          driver = "raw_exec"
          kill_signal = "SIGCONT"
          kill_timeout = "20s"
          config {
            command = "/bin/sleep"
            args = ["60"]
          }
        }""",
    "overflow": """type = "batch"
        orch {
          regions = ["global", "eu"]
        }
        task "t" {
          driver = "raw_exec"
          config { command = "/bin/true" }
        }""",
}
