action "clusterlink_undo_failover" "example" {
  config {
    link          = "from-primary"
    keep_diverged = true # no topic is copied again
  }
}
