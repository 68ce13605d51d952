terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is new. Set endpoint and token here, or CLUSTERLINK_ENDPOINT and
# CLUSTERLINK_TOKEN.
provider "clusterlink" {}

variable "msk_to_new_username" {
  description = "Access key id."
  type        = string
}

variable "msk_to_new_password" {
  description = "Secret access key."
  type        = string
  sensitive   = true
  ephemeral   = true
}

# * The link cannot continue topics that MirrorMaker 2 has filled, because their offsets differ from
#   those of the source. If they have a prefix, remove topic_prefix to mirror beside them. Otherwise
#   stop MirrorMaker 2, and delete its copies if the source still has all their records.
# * A link does not use the AWS credentials of its machine. Set an access key, or aws_role_arn.
# * Patterns select no topics whose names begin with "_", such as _schemas. Add a
#   clusterlink_mirror_topic for each that you need.
# * config.properties.exclude cannot exclude what a link always copies:
#   message.timestamp.difference.max.ms, message.timestamp.type.
# * ACLs are not copied, because a link with a topic prefix cannot do that. Create them yourself.
# * The copies had 2 replicas. Mirror topics get those of their sources, or
#   mirror.topic.replication.factor.
resource "clusterlink_link" "msk_to_new" {
  name         = "msk-to-new"
  topic_prefix = "msk."
  remote_cluster = {
    bootstrap_servers = ["b-1.example.kafka.eu-west-1.amazonaws.com:9098"]
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism           = "AWS_MSK_IAM"
      aws_region          = "eu-west-1"
      username            = var.msk_to_new_username
      password_wo         = var.msk_to_new_password
      password_wo_version = 1
    }
  }
  topic_config_sync = {
    include = [
      "cleanup.policy",
      "compression.type",
      "delete.retention.ms",
      "file.delete.delay.ms",
      "index.interval.bytes",
      "max.compaction.lag.ms",
      "max.decompressed.message.bytes",
      "max.message.bytes",
      "message.timestamp.difference.max.ms",
      "message.timestamp.type",
      "preallocate",
      "retention.bytes",
      "retention.ms",
      "unclean.leader.election.enable",
    ]
  }
  consumer_offset_sync = {
    enable = true
    group_filters = [
      { name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" },
      { name = "console-consumer-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
      { name = "connect-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
      { name = "__", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
    ]
  }
  auto_create_mirror_topics = {
    enable = true
    filters = [
      { name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" },
      { name = "(?:scratch|tmp).*", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(mm2.*|.*\\.checkpoints)\\.internal", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?heartbeats", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?new\\..*", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = ".*\\.replica", pattern_type = "REGEX", filter_type = "EXCLUDE" },
    ]
  }
}
