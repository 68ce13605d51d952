terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is west. Set endpoint and token here, or CLUSTERLINK_ENDPOINT and
# CLUSTERLINK_TOKEN.
provider "clusterlink" {}

variable "east_to_west_ca_pem" {
  description = "Strimzi has it as ca.crt in the Secret east-ca."
  type        = string
}

variable "east_to_west_password" {
  description = "Strimzi has it in the Secret mirror-login."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "north_to_west_certificate_pem" {
  description = "Strimzi has it as user.crt in the Secret mirror-user."
  type        = string
}

variable "north_to_west_key_pem" {
  description = "Strimzi has it as user.key in the Secret mirror-user."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "south_to_west_client_secret" {
  description = "Strimzi has it as secret in the Secret mirror-client."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "south_to_west_topic_prefix" {
  description = "What the class in replication.policy.class puts before names, or null for nothing."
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
# * These settings are not carried over: spec.replicas.
resource "clusterlink_link" "east_to_west" {
  name         = "east-to-west"
  topic_prefix = "east."
  remote_cluster = {
    bootstrap_servers = ["east.example:9093"]
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism           = "SCRAM-SHA-512"
      username            = "mirror"
      password_wo         = var.east_to_west_password
      password_wo_version = 1
    }
    tls = {
      ca_pem = var.east_to_west_ca_pem
    }
  }
  consumer_offset_sync = {
    enable = true
    group_filters = [
      { name = "billing-", pattern_type = "PREFIXED", filter_type = "INCLUDE" },
      { name = "console-consumer-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
      { name = "connect-", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
      { name = "__", pattern_type = "PREFIXED", filter_type = "EXCLUDE" },
    ]
  }
  auto_create_mirror_topics = {
    enable = true
    filters = [
      { name = "shop-", pattern_type = "PREFIXED", filter_type = "INCLUDE" },
      { name = "invoices", pattern_type = "LITERAL", filter_type = "INCLUDE" },
      { name = ".*-test", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(mm2.*|.*\\.checkpoints)\\.internal", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?heartbeats", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?west\\..*", pattern_type = "REGEX", filter_type = "EXCLUDE" },
    ]
  }
}

# * The link cannot continue topics that MirrorMaker 2 has filled, because their offsets differ from
#   those of the source. If they have a prefix, remove topic_prefix to mirror beside them. Otherwise
#   stop MirrorMaker 2, and delete its copies if the source still has all their records.
# * Patterns select no topics whose names begin with "_", such as _schemas. Add a
#   clusterlink_mirror_topic for each that you need.
# * The flow does not commit the offsets of consumer groups at the destination, and a link writes no
#   checkpoints. Enable consumer_offset_sync if consumers are to move.
# * A link copies min.insync.replicas and unclean.leader.election.enable, which MirrorMaker 2 did
#   not, and also what a topic has from the defaults of its brokers. Choose the settings with
#   topic_config_sync.include.
# * ACLs are not copied, because a link with a topic prefix cannot do that. Create them yourself.
# * The copies had 2 replicas. Mirror topics get those of their sources, or
#   mirror.topic.replication.factor.
resource "clusterlink_link" "north_to_west" {
  name                = "north-to-west"
  topic_prefix        = "north_"
  paused              = true
  mirror_start_offset = "latest"
  remote_cluster = {
    bootstrap_servers = ["north.example:9093"]
    security_protocol = "SSL"
    tls = {
      certificate_pem    = var.north_to_west_certificate_pem
      key_pem_wo         = var.north_to_west_key_pem
      key_pem_wo_version = 1
    }
  }
  auto_create_mirror_topics = {
    enable = true
    filters = [
      { name = "*", pattern_type = "LITERAL", filter_type = "INCLUDE" },
      { name = "(mm2.*|.*_checkpoints)_internal", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*_)?heartbeats", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*_)?west_.*", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = ".*\\.replica", pattern_type = "REGEX", filter_type = "EXCLUDE" },
    ]
  }
}

# * The link cannot continue topics that MirrorMaker 2 has filled, because their offsets differ from
#   those of the source. If they have a prefix, remove topic_prefix to mirror beside them. Otherwise
#   stop MirrorMaker 2, and delete its copies if the source still has all their records.
# * replication.policy.class is a class of your own, so the names of the copies are unknown. Set the
#   variable for topic_prefix, and exclude topics that are copies themselves.
# * The flow does not commit the offsets of consumer groups at the destination, and a link writes no
#   checkpoints. Enable consumer_offset_sync if consumers are to move.
# * A link copies min.insync.replicas and unclean.leader.election.enable, which MirrorMaker 2 did
#   not, and also what a topic has from the defaults of its brokers. Choose the settings with
#   topic_config_sync.include.
# * ACLs are not copied, because a link with a topic prefix cannot do that. Create them yourself.
# * The copies had 2 replicas. Mirror topics get those of their sources, or
#   mirror.topic.replication.factor.
resource "clusterlink_link" "south_to_west" {
  name         = "south-to-west"
  topic_prefix = var.south_to_west_topic_prefix
  remote_cluster = {
    bootstrap_servers = ["south.example:9093"]
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism = "OAUTHBEARER"
      oauth = {
        token_endpoint_url       = "https://login.example/token"
        client_id                = "mirror"
        client_secret_wo         = var.south_to_west_client_secret
        client_secret_wo_version = 1
      }
    }
  }
  auto_create_mirror_topics = {
    enable  = true
    filters = [{ name = "orders", pattern_type = "LITERAL", filter_type = "INCLUDE" }]
  }
  consumer_offset_sync = {
    enable = false
  }
}
