terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is bergen/rest. Set endpoint and token here, or
# CLUSTERLINK_ENDPOINT and CLUSTERLINK_TOKEN.
provider "clusterlink" {}

variable "from_oslo_ca_pem" {
  description = "CA certificates, as PEM, from the Secret oslo-tls."
  type        = string
}

variable "from_oslo_username" {
  description = "Name of the user, from the Secret oslo-login."
  type        = string
}

variable "from_oslo_password" {
  description = "Password of the user, from the Secret oslo-login."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "recovery_ca_pem" {
  description = "CA certificates, as PEM, from the Secret tromso-tls."
  type        = string
}

variable "recovery_certificate_pem" {
  description = "Client certificate, as PEM, from the Secret tromso-tls."
  type        = string
}

variable "recovery_key_pem" {
  description = "Private key, as PEM without a password, from the Secret tromso-tls."
  type        = string
  sensitive   = true
  ephemeral   = true
}

# * The link cannot take over mirror topics of Cluster Linking. If the destination stays the same,
#   choose other names, or delete them first if the source still has all their records.
# * Not carried over, because they were promoted or failed over: oslo.former.
# * These settings are not carried over: spec.mirrorTopics[1].configs.retention.ms.
resource "clusterlink_link" "from_oslo" {
  name         = "from-oslo"
  topic_prefix = "oslo."
  remote_cluster = {
    bootstrap_servers = ["oslo.example:9093"]
    cluster_id        = "oslo-id"
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism           = "PLAIN"
      username            = var.from_oslo_username
      password_wo         = var.from_oslo_password
      password_wo_version = 1
    }
    tls = {
      ca_pem = var.from_oslo_ca_pem
    }
  }
  consumer_offset_sync = {
    enable        = true
    interval_ms   = 10000
    group_filters = [{ name = "billing", pattern_type = "LITERAL", filter_type = "INCLUDE" }]
  }
  auto_create_mirror_topics = {
    enable  = true
    filters = [{ name = "shop-", pattern_type = "PREFIXED", filter_type = "INCLUDE" }]
  }
}

resource "clusterlink_mirror_topic" "oslo_invoices" {
  link               = clusterlink_link.from_oslo.name
  source_topic       = "invoices"
  status             = "PAUSED"
  replication_factor = 2
}

resource "clusterlink_mirror_topic" "oslo_parcels" {
  link         = clusterlink_link.from_oslo.name
  source_topic = "parcels"
  config = {
    "remote.storage.enable" = "true"
  }
}

# * The link cannot take over mirror topics of Cluster Linking. If the destination stays the same,
#   choose other names, or delete them first if the source still has all their records.
# * acl_sync is on, because the resource has spec.aclFilters.
resource "clusterlink_link" "recovery" {
  name = "recovery"
  mode = "BIDIRECTIONAL"
  remote_cluster = {
    bootstrap_servers = ["tromso.example:9093"]
    security_protocol = "SSL"
    tls = {
      ca_pem             = var.recovery_ca_pem
      certificate_pem    = var.recovery_certificate_pem
      key_pem_wo         = var.recovery_key_pem
      key_pem_wo_version = 1
    }
  }
  acl_sync = {
    enable  = true
    filters = [{ resource_type = "TOPIC", resource_name = "orders", pattern_type = "LITERAL", principal = "User:shop", host = "", operation = "READ", permission_type = "ALLOW" }]
  }
  consumer_offset_sync = {
    enable = false
  }
}

resource "clusterlink_mirror_topic" "orders" {
  link         = clusterlink_link.recovery.name
  source_topic = "orders"
}

resource "clusterlink_mirror_topic" "returns" {
  link              = clusterlink_link.recovery.name
  source_topic      = "returns"
  initial_direction = "LOCAL_TO_REMOTE"
}
