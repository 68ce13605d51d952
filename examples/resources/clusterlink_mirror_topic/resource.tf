resource "clusterlink_link" "primary" {
  name           = "from-primary"
  remote_cluster = { bootstrap_servers = ["broker-1.example.com:9092"] }
}

resource "clusterlink_mirror_topic" "orders" {
  link         = clusterlink_link.primary.name
  source_topic = "orders"
}

# Has another name on the local cluster. The offsets of consumer groups follow it.
resource "clusterlink_mirror_topic" "clicks" {
  link         = clusterlink_link.primary.name
  source_topic = "clicks"
  name         = "web.clicks"
}

# To fail over in a disaster, set status = "FAILED_OVER". Terraform cannot undo this.
resource "clusterlink_mirror_topic" "payments" {
  link         = clusterlink_link.primary.name
  source_topic = "payments"
  status       = "ACTIVE"
  on_failed    = "REBUILD"

  timeouts = {
    update = "10m"
  }
}

# Becomes a normal topic when it has all records, and the consumer groups at the source have processed them.
resource "clusterlink_mirror_topic" "invoices" {
  link         = clusterlink_link.primary.name
  source_topic = "invoices"
  status       = "ACTIVE" # "PROMOTED" at the cutover

  promote = {
    quiet_for       = "30s"
    block_producers = true # remove this later to lift the block
  }
}
