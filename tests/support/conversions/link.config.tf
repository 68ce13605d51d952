terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is the destination. Set endpoint and token here, or
# CLUSTERLINK_ENDPOINT and CLUSTERLINK_TOKEN.
provider "clusterlink" {}

variable "link_password" {
  description = "Password of the user."
  type        = string
  sensitive   = true
  ephemeral   = true
}

# * A link cannot copy these topic settings: message.format.version.
# * The file does not have the name of the link, its mirror topics, or what `link create` got as
#   options. Add them.
# * These settings are not carried over: num.cluster.link.fetchers.
# * The retention of the source was not synced, so the copies had their own. retention_ms = -1 keeps
#   all records. Set the time that you need. Without retention_ms, mirror topics delete records when
#   their sources do.
resource "clusterlink_link" "link" {
  name         = "link"
  mode         = "BIDIRECTIONAL"
  retention_ms = -1
  remote_cluster = {
    bootstrap_servers = ["broker-1.example:9092"]
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism           = "PLAIN"
      username            = "mirror-%%{if}"
      password_wo         = var.link_password
      password_wo_version = 1
    }
  }
  topic_config_sync = {
    include = ["retention.ms"]
  }
  config = {
    "replica.fetch.max.bytes" = "1048576"
  }
  consumer_offset_sync = {
    enable        = true
    group_filters = [{ name = "m\u00fcller \"eu\"", pattern_type = "LITERAL", filter_type = "INCLUDE" }]
  }
  acl_sync = {
    enable  = true
    filters = [{ resource_type = "TOPIC", resource_name = "", pattern_type = "ANY", principal = "", host = "", operation = "READ", permission_type = "ANY" }]
  }
}
