# A link and its mirror topics, which CI checks for drift. See the README for the commands. drift.yml
# runs them in GitHub Actions.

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
  tls      = var.engine_tls

  # A refused login, a missing permission or a forgotten failover makes the plan not empty.
  problems_are_drift = true
}

resource "clusterlink_link" "primary" {
  name       = "from-primary"
  on_destroy = "DETACH" # for the automatic mirror topics

  remote_cluster = {
    bootstrap_servers = var.source_bootstrap_servers
  }

  topic_config_sync = {
    interval_ms = 5000
  }

  auto_create_mirror_topics = {
    enable = length(var.automatic_prefixes) > 0
    filters = length(var.automatic_prefixes) == 0 ? null : [for prefix in var.automatic_prefixes : {
      name         = prefix
      pattern_type = "PREFIXED"
      filter_type  = "INCLUDE"
    }]
  }
}

resource "clusterlink_mirror_topic" "copy" {
  for_each = var.topics

  link         = clusterlink_link.primary.name
  source_topic = each.key
}
