# Moves topics and their running clients to the engine's local cluster, and back. First, the topics are
# mirrored, and the applications get the address of the gateways. Then one variable moves them.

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
  mode = "BIDIRECTIONAL"

  remote_cluster = {
    bootstrap_servers = var.old_bootstrap_servers
  }

  consumer_offset_sync = { interval_ms = 5000 }
}

resource "clusterlink_mirror_topic" "moved" {
  for_each = var.topics

  link         = clusterlink_link.old.name
  source_topic = each.key
}

resource "clusterlink_route" "apps" {
  name      = "apps"
  link      = clusterlink_link.old.name
  advertise = var.gateway_address

  # With these references, a destroy touches no mirror topic until the route is gone.
  topics = [for topic in clusterlink_mirror_topic.moved : topic.name]

  active       = var.active
  max_pause    = var.max_pause
  accept_risks = var.accept_risks
}
