action "clusterlink_undo_failover" "example" {
  config {
    link    = "from-primary"
    save_to = "test-records" # keeps what the drill has written
  }
}
