# Two active sites. Each has an engine, and mirrors the topics of the other with a prefix.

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

resource "clusterlink_link" "other_site" {
  name           = "from-${var.other_site}"
  topic_prefix   = "${var.other_site}."
  remote_cluster = { bootstrap_servers = var.other_bootstrap_servers }

  consumer_offset_sync = {
    enable      = true
    interval_ms = 1000

    # The prefix that this site's topics have at the other one lets the groups move.
    group_filters = [
      for group in var.groups :
      { name = group, pattern_type = "LITERAL", filter_type = "INCLUDE", remote_prefix = "${var.site}." }
    ]
  }
}

resource "clusterlink_mirror_topic" "mirrored" {
  for_each = var.topics

  link         = clusterlink_link.other_site.name
  source_topic = each.value
}
