# Operates mirror topics that the link creates by itself, with actions. See the README for the commands.

terraform {
  required_version = ">= 1.14"

  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

provider "clusterlink" {
  endpoint = var.engine_endpoint
}

resource "clusterlink_link" "home" {
  name = "home"

  # Only a bidirectional link can be reversed or restored.
  mode = "BIDIRECTIONAL"

  remote_cluster = {
    bootstrap_servers = var.remote_bootstrap_servers
  }

  auto_create_mirror_topics = {
    enable  = true
    filters = [for prefix in var.prefixes : { name = prefix, pattern_type = "PREFIXED", filter_type = "INCLUDE" }]
  }

  # The mirror topics are not resources, so destroy would otherwise be refused. Their topics are kept.
  on_destroy = "DETACH"

  lifecycle {
    # Reports missing permissions at once, and not when a promote or a reverse needs them.
    action_trigger {
      events  = [after_create, after_update]
      actions = [action.clusterlink_check_link.home]
    }
  }
}

action "clusterlink_check_link" "home" {
  config {
    link = "home"
  }
}

action "clusterlink_verify" "home" {
  config {
    link           = "home"
    sample_percent = var.sample_percent
  }
}

action "clusterlink_reverse" "to_local" {
  config {
    link      = "home"
    direction = "LOCAL_TO_REMOTE"
    together  = true # all topics at one moment, or none
  }
}

action "clusterlink_reverse" "to_remote" {
  config {
    link      = "home"
    direction = "REMOTE_TO_LOCAL"
    together  = true
  }
}

action "clusterlink_promote" "home" {
  config {
    link            = "home"
    together        = true
    block_producers = true
  }
}

action "clusterlink_unblock_producers" "home" {
  config {
    link = "home"
  }
}

action "clusterlink_failover" "home" {
  config {
    link = "home"
  }
}

action "clusterlink_truncate_and_restore" "home" {
  config {
    link      = "home"
    direction = "LOCAL_TO_REMOTE"
    all       = true
  }
}
