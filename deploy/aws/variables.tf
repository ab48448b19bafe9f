variable "region" {
  description = "The AWS region, which is also the cluster's datacenter."
  type        = string
}

variable "wheels" {
  description = "A local directory with the wheels of orch and its dependencies, for Python 3.14 on x86-64."
  type        = string

  validation {
    condition     = length(fileset(var.wheels, "orch-*.whl")) == 1
    error_message = "The directory must have one wheel of orch: run `pip wheel -c deploy/constraints.txt -w DIRECTORY .` with Python 3.14 on Debian 12."
  }
}

variable "key_name" {
  description = "The EC2 key pair for SSH."
  type        = string
}

variable "admin_cidr" {
  description = "The addresses that may connect with SSH."
  type        = string
}

variable "token_parameter" {
  description = "An existing SSM parameter with the Ray token. Terraform never reads the token, so the state does not hold it."
  type        = string
  default     = "/orch/ray-token"

  validation {
    condition     = can(regex("^/[A-Za-z0-9_./-]+$", var.token_parameter))
    error_message = "Give the parameter's full name, which starts with a slash."
  }
}

variable "name" {
  description = "The prefix of the resources' names."
  type        = string
  default     = "orch"
}

variable "vpc_cidr" {
  description = "The addresses of the new VPC."
  type        = string
  default     = "10.42.0.0/16"
}

variable "server_type" {
  description = "The instance type of the three servers."
  type        = string
  default     = "m6i.large"
}

variable "client_type" {
  description = "The instance type of the hosts that run tasks. The image has no GPU driver."
  type        = string
  default     = "m6i.xlarge"
}

variable "client_count" {
  description = "The number of hosts that run tasks."
  type        = number
  default     = 2
}

variable "disk_gib" {
  description = "The size of each host's disk."
  type        = number
  default     = 100
}
