# A copy for consumers that must not affect production, such as reports, notebooks and backfills. All
# topics with the given prefixes are mirrored as soon as they exist.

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

resource "clusterlink_link" "production" {
  name = "from-production"

  remote_cluster = {
    bootstrap_servers = var.production_bootstrap_servers
  }

  # Mirrors new topics automatically.
  auto_create_mirror_topics = {
    enable = true
    filters = concat(
      [for prefix in var.prefixes : { name = prefix, pattern_type = "PREFIXED", filter_type = "INCLUDE" }],
      [for topic in var.excluded : { name = topic, pattern_type = "LITERAL", filter_type = "EXCLUDE" }],
    )
  }

  # The consumers here have their own groups.
  consumer_offset_sync = { enable = false }

  # Changed settings are not urgent here.
  topic_config_sync = {
    interval_ms = 60000
  }
}

# The mirror topics, for outputs and monitoring.
data "clusterlink_mirror_topics" "replicas" {
  link       = clusterlink_link.production.name
  depends_on = [clusterlink_link.production]
}
