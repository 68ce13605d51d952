action "clusterlink_failback" "example" {
  config {
    link = "from-primary"
  }
}
