terraform {
  required_providers {
    clusterlink = { source = "clusterlink/clusterlink" }
  }
}

variable "engine_endpoint" {
  type = string
}

variable "source_bootstrap_servers" {
  type = set(string)
}

provider "clusterlink" {
  endpoint = var.engine_endpoint

  # After `clusterlink failover` and `clusterlink failback`, plan and apply still succeed, and undo neither.
  failover_managed_by = "OPERATORS"
}

resource "clusterlink_link" "primary" {
  name           = "from-primary"
  mode           = "BIDIRECTIONAL" # prepares the failback after a failover
  remote_cluster = { bootstrap_servers = var.source_bootstrap_servers }
}

resource "clusterlink_mirror_topic" "orders" {
  link         = clusterlink_link.primary.name
  source_topic = "orders"
}
