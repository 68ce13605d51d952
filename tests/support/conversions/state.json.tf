terraform {
  required_version = ">= 1.11"
  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

# The engine whose local cluster is lkc-sydney. Set endpoint and token here, or CLUSTERLINK_ENDPOINT
# and CLUSTERLINK_TOKEN.
provider "clusterlink" {}

variable "tokyo_sydney_username" {
  description = "API key for the source cluster."
  type        = string
}

variable "tokyo_sydney_password" {
  description = "Secret of the API key."
  type        = string
  sensitive   = true
  ephemeral   = true
}

# * The link cannot take over mirror topics of Cluster Linking. If the destination stays the same,
#   choose other names, or delete them first if the source still has all their records.
# * Not carried over, because they were promoted or failed over: tokyo.old.
resource "clusterlink_link" "tokyo_sydney" {
  name         = "tokyo-sydney"
  topic_prefix = "tokyo."
  remote_cluster = {
    bootstrap_servers = ["tokyo.example:9092"]
    cluster_id        = "lkc-tokyo"
    security_protocol = "SASL_SSL"
    sasl = {
      mechanism           = "PLAIN"
      username            = var.tokyo_sydney_username
      password_wo         = var.tokyo_sydney_password
      password_wo_version = 1
    }
  }
  consumer_offset_sync = {
    interval_ms = 5000
  }
}

resource "clusterlink_mirror_topic" "tokyo_a_b" {
  link         = clusterlink_link.tokyo_sydney.name
  source_topic = "a.b"
}

resource "clusterlink_mirror_topic" "tokyo_a_b_2" {
  link         = clusterlink_link.tokyo_sydney.name
  source_topic = "a_b"
  status       = "PAUSED"
}

resource "clusterlink_mirror_topic" "n_7_clicks" {
  link         = clusterlink_link.tokyo_sydney.name
  source_topic = "clicks"
  name         = "7-clicks"
}
