# Keeps a copy of topics on the engine's local cluster. If the primary cluster is lost, operators fail
# over and back with the command line, and this configuration stays as it is.

terraform {
  required_version = ">= 1.7"

  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

provider "clusterlink" {
  endpoint            = var.engine_endpoint
  failover_managed_by = "OPERATORS"
}

resource "clusterlink_link" "primary" {
  name = "from-primary"
  mode = "BIDIRECTIONAL" # prepares the failback

  remote_cluster = {
    bootstrap_servers = var.primary_bootstrap_servers
  }

  # Copies the offsets of consumer groups to this cluster. If a group already consumes here, the engine
  # does not change its offsets; exclude such a group.
  consumer_offset_sync = { interval_ms = 5000 }

  # Copies the permissions of applications. Both clusters need an authorizer.
  acl_sync = {
    enable = length(var.acl_principals) > 0
    filters = length(var.acl_principals) == 0 ? null : [for principal in var.acl_principals : {
      resource_type   = "ANY"
      resource_name   = ""
      pattern_type    = "ANY"
      principal       = principal
      host            = ""
      operation       = "ANY"
      permission_type = "ANY"
    }]
  }

  # Mirrors new topics immediately, and not only after the next apply.
  auto_create_mirror_topics = {
    enable = length(var.automatic_prefixes) > 0
    filters = length(var.automatic_prefixes) == 0 ? null : [for prefix in var.automatic_prefixes : {
      name         = prefix
      pattern_type = "PREFIXED"
      filter_type  = "INCLUDE"
    }]
  }
}

# The next apply imports the automatic mirror topics, so that a plan shows their drift.
data "clusterlink_mirror_topics" "all" {}

locals {
  automatic = {
    for topic in data.clusterlink_mirror_topics.all.mirror_topics : topic.source_topic => topic.id
    if topic.automatic && topic.link == "from-primary"
  }
  topics = setunion(var.topics, keys(local.automatic))
}

import {
  for_each = local.automatic

  to = clusterlink_mirror_topic.copy[each.key]
  id = each.value
}

resource "clusterlink_mirror_topic" "copy" {
  for_each = local.topics

  link         = clusterlink_link.primary.name
  source_topic = each.key
}
