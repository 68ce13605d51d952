action "clusterlink_replay" "example" {
  config {
    link = "from-primary"
  }
}
