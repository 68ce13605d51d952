# Made by `make docs` from the schemas of the provider; do not edit.

mock_resource "clusterlink_link" {
  defaults = {
    acl_sync                  = { enable = false, interval_ms = 5000 }
    auto_create_mirror_topics = { enable = false }
    config                    = null
    connection_mode           = "OUTBOUND"
    consumer_offset_sync      = { enable = false, interval_ms = 30000, group_prefix = false }
    deletion_protection       = false
    error                     = null
    id                        = "mock-id"
    link_id                   = "mock-link-id"
    mirror_start_offset       = "earliest"
    mode                      = "DESTINATION"
    on_destroy                = "REFUSE"
    paused                    = false
    remote_cluster            = { cluster_id = "mock-cluster-id", security_protocol = "PLAINTEXT", tls = { accept_any_server_name = false } }
    retention_ms              = null
    schema_sync               = { interval_ms = 5000 }
    state                     = "ACTIVE"
    topic_config_sync         = { interval_ms = 5000 }
    topic_prefix              = null
  }
}

mock_resource "clusterlink_mirror_topic" {
  defaults = {
    config              = null
    deleted_on_destroy  = "mock-deleted-on-destroy"
    deletion_protection = false
    direction           = "REMOTE_TO_LOCAL"
    error               = null
    id                  = "mock-id"
    initial_direction   = "REMOTE_TO_LOCAL"
    name                = "mock-name"
    observed_status     = "ACTIVE"
    on_destroy          = "KEEP_TOPIC"
    on_failed           = "REFUSE"
    partitions          = 1
    producers_blocked   = false
    replication_factor  = 1
    source_topic_id     = "mock-source-topic-id"
    status              = "ACTIVE"
  }
}

mock_resource "clusterlink_route" {
  defaults = {
    accept_risks  = false
    acknowledge   = "ASYNC"
    active        = "REMOTE"
    allow_release = false
    broker_ports  = {}
    generation    = 1
    id            = "mock-id"
    max_pause     = "5s"
    sync_timeout  = null
    topics        = null
  }
}

mock_data "clusterlink_consumer_groups" {
  defaults = {
    group_count = 1
    groups      = []
  }
}

mock_data "clusterlink_link_readiness" {
  defaults = {
    findings        = []
    groups          = []
    ready           = false
    records_at_risk = 1
    seconds_at_risk = 1
    status          = "ACTIVE"
  }
}

mock_data "clusterlink_engine" {
  defaults = {
    local_cluster_id     = "mock-local-cluster-id"
    max_links            = 10
    min_sync_interval_ms = 1000
    version              = "mock-version"
  }
}

mock_data "clusterlink_link" {
  defaults = {
    acl_sync                  = { enable = false, interval_ms = 5000, filters = null }
    auto_create_mirror_topics = { enable = false, filters = null }
    config                    = null
    connection_mode           = "OUTBOUND"
    consumer_offset_sync      = { enable = false, interval_ms = 30000, group_prefix = false, group_filters = null }
    deletion_protection       = false
    error                     = null
    link_id                   = "mock-link-id"
    mirror_start_offset       = "earliest"
    mirror_topic_count        = 1
    mode                      = "DESTINATION"
    paused                    = false
    remote_cluster            = { bootstrap_servers = [], cluster_id = "mock-cluster-id", security_protocol = "PLAINTEXT", sasl = null, tls = null, proxy = null, connector_token_sha256 = null }
    retention_ms              = null
    schema_sync               = null
    state                     = "ACTIVE"
    tasks                     = []
    topic_config_sync         = { interval_ms = 5000, include = null }
    topic_prefix              = null
  }
}

mock_data "clusterlink_links" {
  defaults = {
    links = []
  }
}

mock_data "clusterlink_mirror_topic" {
  defaults = {
    automatic          = false
    config             = null
    direction          = "REMOTE_TO_LOCAL"
    error              = null
    lag                = 1
    lag_as_of          = "mock-lag-as-of"
    lag_seconds        = 1
    last_write_at      = "mock-last-write-at"
    observed_status    = "ACTIVE"
    partitions         = []
    producers_blocked  = false
    quiet_since        = "mock-quiet-since"
    replication_factor = 1
    source_topic       = "mock-source-topic"
    source_topic_id    = "mock-source-topic-id"
    state_detail       = null
    status             = "ACTIVE"
    warnings           = []
  }
}

mock_data "clusterlink_mirror_topics" {
  defaults = {
    mirror_topics = []
  }
}

mock_data "clusterlink_route" {
  defaults = {
    active       = "REMOTE"
    advertise    = "mock-advertise"
    broker_ports = {}
    gateways     = []
    generation   = 1
    link         = "mock-link"
    max_pause    = "5s"
    phase        = "READY"
    protection   = "mock-protection"
    switchover   = { to = "REMOTE", result = "COMPLETED", message = "mock-message", pause_ms = 1, warnings = [] }
    topics       = null
  }
}

mock_data "clusterlink_routes" {
  defaults = {
    routes = []
  }
}
