terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is dublin. Add token and tls if it needs them.
provider "clusterlink" {
  alias    = "dublin"
  endpoint = var.dublin_engine
}

# The engine whose local cluster is frankfurt-production. Add token and tls if it needs them.
provider "clusterlink" {
  alias    = "frankfurt_production"
  endpoint = var.frankfurt_production_engine
}

variable "dublin_engine" {
  description = "Address (host:port) of the engine whose local cluster is dublin."
  type        = string
}

variable "frankfurt_production_engine" {
  description = "Address (host:port) of the engine whose local cluster is frankfurt-production."
  type        = string
}

variable "frankfurt_production_to_dublin_password" {
  description = "Password of the user."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "frankfurt_production_to_dublin_ca_pem" {
  description = "CA certificates of /etc/kafka/frankfurt.jks, as PEM."
  type        = string
}

variable "dublin_to_frankfurt_production_bootstrap_servers" {
  description = "Addresses (host:port) of brokers of the source cluster, with $${env:DUBLIN}."
  type        = list(string)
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
# * These settings are not carried over: tasks.max.
# * The link does not need these settings, so they get no variables: dublin.bootstrap.servers.
resource "clusterlink_link" "frankfurt_production_to_dublin" {
  provider     = clusterlink.dublin
  name         = "frankfurt-production-to-dublin"
  topic_prefix = "frankfurt-production."
  remote_cluster = {
    bootstrap_servers = [
      "broker-1.example:9093",
      "broker-2.example:9093",
    ]
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism           = "SCRAM-SHA-512"
      username            = "mirror"
      password_wo         = var.frankfurt_production_to_dublin_password
      password_wo_version = 1
    }
    tls = {
      ca_pem = var.frankfurt_production_to_dublin_ca_pem
    }
  }
  config = {
    "mirror.topic.replication.factor" = "3"
  }
  consumer_offset_sync = {
    enable      = true
    interval_ms = 10000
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
      { name = "orders.", pattern_type = "PREFIXED", filter_type = "INCLUDE" },
      { name = "payments-(eu|us)", pattern_type = "REGEX", filter_type = "INCLUDE" },
      { name = "(mm2.*|.*\\.checkpoints)\\.internal", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?heartbeats", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = "(.*\\.)?dublin\\..*", pattern_type = "REGEX", filter_type = "EXCLUDE" },
      { name = ".*\\.replica", pattern_type = "REGEX", filter_type = "EXCLUDE" },
    ]
  }
}

resource "clusterlink_mirror_topic" "frankfurt_production_schemas" {
  provider     = clusterlink.dublin
  link         = clusterlink_link.frankfurt_production_to_dublin.name
  source_topic = "_schemas"
}

# * The link cannot continue topics that MirrorMaker 2 has filled, because their offsets differ from
#   those of the source. If they have a prefix, remove topic_prefix to mirror beside them. Otherwise
#   stop MirrorMaker 2, and delete its copies if the source still has all their records.
# * The flow does not commit the offsets of consumer groups at the destination, and a link writes no
#   checkpoints. Enable consumer_offset_sync if consumers are to move.
# * A link copies min.insync.replicas and unclean.leader.election.enable, which MirrorMaker 2 did
#   not, and also what a topic has from the defaults of its brokers. Choose the settings with
#   topic_config_sync.include.
# * acl_sync copies denials, and permissions to read and describe. MirrorMaker 2 also turned ALL
#   into READ; create those ACLs yourself. Remove acl_sync if a cluster has no authorizer.
# * These settings are not carried over: tasks.max.
resource "clusterlink_link" "dublin_to_frankfurt_production" {
  provider = clusterlink.frankfurt_production
  name     = "dublin-to-frankfurt-production"
  remote_cluster = {
    security_protocol = "PLAINTEXT"
    bootstrap_servers = var.dublin_to_frankfurt_production_bootstrap_servers
  }
  config = {
    "mirror.topic.replication.factor" = "3"
  }
  auto_create_mirror_topics = {
    enable  = true
    filters = [{ name = "audit", pattern_type = "LITERAL", filter_type = "INCLUDE" }]
  }
  acl_sync = {
    enable = true
    filters = [
      { resource_type = "TOPIC", resource_name = "audit", pattern_type = "LITERAL", principal = "", host = "", operation = "READ", permission_type = "ALLOW" },
      { resource_type = "TOPIC", resource_name = "audit", pattern_type = "LITERAL", principal = "", host = "", operation = "DESCRIBE", permission_type = "ALLOW" },
      { resource_type = "TOPIC", resource_name = "audit", pattern_type = "LITERAL", principal = "", host = "", operation = "ANY", permission_type = "DENY" },
    ]
  }
  consumer_offset_sync = {
    enable = false
  }
}
