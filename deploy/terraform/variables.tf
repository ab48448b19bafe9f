variable "server_addresses" {
  description = "IP addresses or DNS names of the server hosts. They must not change."
  type        = list(string)

  validation {
    condition     = contains([1, 3, 5, 7], length(var.server_addresses))
    error_message = "List 1, 3, 5 or 7 servers: an even number tolerates no more failures than one server fewer."
  }

  validation {
    condition     = length(distinct(var.server_addresses)) == length(var.server_addresses)
    error_message = "Each server must have its own address."
  }
}

variable "wheel_url" {
  description = "URL of orch's wheel. With a #sha256=HEX suffix, pip verifies the download. Dependencies come from pip's index."
  type        = string
  default     = null

  validation {
    condition     = var.wheel_url == null || can(regex("\\.whl([#?].*)?$", var.wheel_url))
    error_message = "Give the URL of a .whl file; `pip wheel --no-deps .` builds the wheel in a checkout."
  }
}

variable "wheel_directory" {
  description = <<-EOT
    In place of wheel_url: a directory on the hosts, or the URL of a directory listing, with the wheels of orch and of
    all its dependencies. The hosts then use no package index for Python.
  EOT
  type        = string
  default     = null

  validation {
    condition     = var.wheel_directory == null || can(regex("^(/|https?://)[^']*$", var.wheel_directory))
    error_message = "Give an absolute path or an HTTP URL, without a single quote."
  }
}

variable "setup_command" {
  description = "Shell command that runs as root at first boot before orch is installed, such as a download to wheel_directory or an installation of python3.14."
  type        = string
  default     = ""
}

variable "token_command" {
  description = <<-EOT
    Shell command that prints the cluster's Ray token at first boot, such as a read from your secret store. The token
    is not a variable, because tasks may be able to read their host's user data.
  EOT
  type        = string

  validation {
    condition     = trimspace(var.token_command) != ""
    error_message = "Give a command that prints the same secret token on every host."
  }
}

variable "client_groups" {
  description = "The kinds of client hosts by name. Each gets its own cloud-init document."
  type = map(object({
    node_pool  = optional(string, "default")
    node_class = optional(string, "")
    meta       = optional(map(string), {})
  }))
  default = { default = {} }
}

variable "region" {
  description = "The cluster's region."
  type        = string
  default     = "global"
}

variable "datacenter" {
  description = "The datacenter of all hosts."
  type        = string
  default     = "dc1"
}

variable "acl_enabled" {
  description = "Whether the API needs tokens. On a host, `sudo orch context env` prints the owner's token."
  type        = bool
  default     = true
}

variable "dedicated" {
  description = "The agents' ray.dedicated. If unset, hosts follow the existing cluster, and a new cluster is dedicated."
  type        = bool
  default     = null
}

variable "http_address" {
  description = "Address on which the HTTP API listens. Configure TLS in extra_config before you change it."
  type        = string
  default     = "127.0.0.1"
}

variable "servers_run_tasks" {
  description = "Whether the server hosts are nodes too."
  type        = bool
  default     = false
}

variable "packages" {
  description = "Debian or Ubuntu packages for the task drivers, torch.compile and token_command. A host keeps its own runc and Docker."
  type        = list(string)
  default     = ["runc", "iptables", "containernetworking-plugins", "docker.io", "g++", "python3-dev"]
}

variable "extra_config" {
  description = "More agent configuration in HCL for all hosts. Its keys override the module's."
  type        = string
  default     = ""
}
