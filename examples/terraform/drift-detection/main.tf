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

# Inside the check block, this data source would make `terraform plan -detailed-exitcode` always exit with 2.
data "clusterlink_link_readiness" "primary" {
  link = clusterlink_link.primary.name
}

# Mirror topics that the link creates by itself are not resources, so only this check sees them. States that
# end by themselves, such as a lag, are left out. With failover_managed_by = "OPERATORS", remove the last two codes,
# which a failover causes.
check "mirror_topics_are_mirrored" {
  assert {
    condition = !anytrue([
      for finding in data.clusterlink_link_readiness.primary.findings :
      contains(["FAILED_TOPICS", "PAUSED_TOPICS", "STOPPED_TOPICS", "REVERSED_TOPICS"], finding.code)
    ])
    error_message = join("\n", [
      for finding in data.clusterlink_link_readiness.primary.findings : finding.text if endswith(finding.code, "_TOPICS")
    ])
  }
}
