# Moves topics to the engine's local cluster. First, the topics are mirrored. After the producers have
# stopped, change one variable to promote all topics. Consumers continue with their offsets.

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
}

resource "clusterlink_link" "old" {
  name = "from-old"

  remote_cluster = {
    bootstrap_servers = var.old_bootstrap_servers
  }

  # Copies the offsets of consumer groups to this cluster. If a group already consumes here, the engine
  # does not change its offsets; exclude such a group.
  consumer_offset_sync = { interval_ms = 5000 }
}

resource "clusterlink_mirror_topic" "moved" {
  for_each = var.topics

  link         = clusterlink_link.old.name
  source_topic = each.key
  status       = var.cut_over ? "PROMOTED" : "ACTIVE"

  promote = {
    quiet_for       = var.quiet_for
    block_producers = var.block_producers
  }
}
