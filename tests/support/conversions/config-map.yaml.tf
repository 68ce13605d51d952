terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is lyon. Add token and tls if it needs them.
provider "clusterlink" {
  alias    = "lyon"
  endpoint = var.lyon_engine
}

# The engine whose local cluster is the destination. Add token and tls if it needs them.
provider "clusterlink" {
  alias    = "destination"
  endpoint = var.destination_engine
}

variable "lyon_engine" {
  description = "Address (host:port) of the engine whose local cluster is lyon."
  type        = string
}

variable "destination_engine" {
  description = "Address (host:port) of the engine whose local cluster is the destination."
  type        = string
}

variable "paris_to_lyon_bootstrap_servers" {
  description = "Addresses (host:port) of brokers of the source cluster, with $(PARIS)."
  type        = list(string)
}

variable "paris_to_lyon_consumer_offset_sync_enable" {
  description = "Whether $${env:SYNC} (sync.group.offsets.enabled) is true."
  type        = bool
}

variable "paris_to_lyon_consumer_offset_sync_interval" {
  description = "Value of {{ interval }}, in seconds. If it is negative, disable consumer_offset_sync."
  type        = number
}

variable "paris_to_lyon_mirror_topic_replication_factor" {
  description = "Value of $${REPLICAS}."
  type        = string
}

variable "paris_to_lyon_stage" {
  description = "Value of $${env:STAGE}."
  type        = string
}

variable "paris_to_lyon_more_topics" {
  description = "Value of $${env:MORE_TOPICS}."
  type        = string
}

variable "nice_mode" {
  description = "Value of $${MODE}."
  type        = string
}

variable "nice_topic_config_sync_include" {
  description = "Value of $${SETTINGS}."
  type        = list(string)
}

variable "nice_acl_sync_enable" {
  description = "Value of $${ACLS}."
  type        = bool
}

variable "nice_acl_sync_interval_ms" {
  description = "Value of $${INTERVAL}."
  type        = number
}

variable "nice_mirror_start_offset" {
  description = "Value of $${START}."
  type        = string
}

variable "nice_name" {
  description = "Value of <name>."
  type        = string
}

# * The link cannot continue topics that MirrorMaker 2 has filled, because their offsets differ from
#   those of the source. If they have a prefix, remove topic_prefix to mirror beside them. Otherwise
#   stop MirrorMaker 2, and delete its copies if the source still has all their records.
# * Patterns select no topics whose names begin with "_", such as _schemas. Add a
#   clusterlink_mirror_topic for each that you need.
# * A link copies min.insync.replicas and unclean.leader.election.enable, which MirrorMaker 2 did
#   not, and also what a topic has from the defaults of its brokers. Choose the settings with
#   topic_config_sync.include.
# * ACLs are not copied, because a link with a topic prefix cannot do that. Create them yourself.
# * The link does not need these settings, so they get no variables: lyon.bootstrap.servers.
resource "clusterlink_link" "paris_to_lyon" {
  provider     = clusterlink.lyon
  name         = "paris-to-lyon"
  topic_prefix = "paris."
  remote_cluster = {
    security_protocol = "PLAINTEXT"
    bootstrap_servers = var.paris_to_lyon_bootstrap_servers
  }
  config = {
    "mirror.topic.replication.factor" = var.paris_to_lyon_mirror_topic_replication_factor
  }
  consumer_offset_sync = {
    enable = var.paris_to_lyon_consumer_offset_sync_enable
    group_filters = [
      { name = "${replace(var.paris_to_lyon_stage, "/ *, */", "|")}-.*", pattern_type = "REGEX", filter_type = "INCLUDE" },
      { name = "console-consumer-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
      { name = "connect-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
      { name = "__", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
    ]
    interval_ms = var.paris_to_lyon_consumer_offset_sync_interval * 1000
  }
  auto_create_mirror_topics = {
    enable = true
    filters = [
      { name = "${replace(var.paris_to_lyon_stage, "/ *, */", "|")}-orders", pattern_type = "REGEX", filter_type = "INCLUDE" },
      { name = replace(var.paris_to_lyon_more_topics, "/ *, */", "|"), pattern_type = "REGEX", filter_type = "INCLUDE" },
      { name = "(mm2.*|.*\\.checkpoints)\\.internal", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?heartbeats", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?lyon\\..*", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = ".*\\.replica", pattern_type = "REGEX", filter_type = "EXCLUDE" },
    ]
  }
}

# * The file does not have the name of the link, its mirror topics, or what `link create` got as
#   options. Add them.
resource "clusterlink_link" "nice" {
  provider            = clusterlink.destination
  name                = "nice"
  mirror_start_offset = var.nice_mirror_start_offset
  mode                = var.nice_mode
  remote_cluster = {
    bootstrap_servers = ["nice.example:9092"]
    security_protocol = "PLAINTEXT"
  }
  acl_sync = {
    filters     = [{ resource_type = "TOPIC", resource_name = "", pattern_type = "ANY", principal = "User:${var.nice_name}", host = "", operation = "ANY", permission_type = "ANY" }]
    enable      = var.nice_acl_sync_enable
    interval_ms = var.nice_acl_sync_interval_ms
  }
  consumer_offset_sync = {
    enable = false
  }
  topic_config_sync = {
    include = var.nice_topic_config_sync_include
  }
}
