# One link and one mirror topic. The engine keeps an exact copy of the source topic on its local
# cluster, with the same partitions, offsets and records.

terraform {
  required_version = ">= 1.7"

  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

provider "clusterlink" {
  endpoint = var.engine_endpoint

  # After `clusterlink failover` and `clusterlink failback`, plan and apply still succeed, and undo nothing.
  failover_managed_by = "OPERATORS"
}

resource "clusterlink_link" "primary" {
  name = "from-primary"
  mode = "BIDIRECTIONAL" # prepares the failback after a failover

  remote_cluster = {
    bootstrap_servers = var.source_bootstrap_servers
  }
}

resource "clusterlink_mirror_topic" "orders" {
  link         = clusterlink_link.primary.name
  source_topic = var.source_topic
}
