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
}

resource "clusterlink_link" "primary" {
  name           = "from-primary"
  remote_cluster = { bootstrap_servers = var.source_bootstrap_servers }

  # Consumers can continue on the local cluster where they stopped.
  consumer_offset_sync = {
    enable        = true
    group_filters = [{ name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" }]
  }
}

resource "clusterlink_mirror_topic" "orders" {
  link         = clusterlink_link.primary.name
  source_topic = "orders"
}
