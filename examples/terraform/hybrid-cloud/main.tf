# Mirrors topics from a data center that accepts no connections, through `clusterlink connect`.

terraform {
  required_version = ">= 1.11"

  required_providers {
    clusterlink = {
      source = "clusterlink/clusterlink"
    }
  }
}

provider "clusterlink" {
  endpoint = var.engine_endpoint
  tls      = { ca_pem = var.engine_ca_pem }
}

resource "clusterlink_link" "data_center" {
  name            = "from-data-center"
  connection_mode = "INBOUND"

  remote_cluster = {
    connector_token_sha256 = var.connector_token_sha256
    bootstrap_servers      = var.source_bootstrap_servers
    security_protocol      = "SASL_SSL"
    tls                    = { ca_pem = var.source_ca_pem }

    sasl = {
      mechanism           = "SCRAM-SHA-512"
      username            = var.username
      password_wo         = var.password
      password_wo_version = var.password_version
    }
  }
}

resource "clusterlink_mirror_topic" "mirrored" {
  for_each = var.topics

  link         = clusterlink_link.data_center.name
  source_topic = each.value
  status       = var.data_center_is_lost ? "FAILED_OVER" : "ACTIVE"
}
