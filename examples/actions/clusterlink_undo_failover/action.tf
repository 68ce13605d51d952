action "clusterlink_undo_failover" "example" {
  config {
    link        = "from-primary"
    differences = "keep" # no topic is copied again
  }
}
