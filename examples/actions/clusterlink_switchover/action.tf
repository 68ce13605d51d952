action "clusterlink_switchover" "example" {
  config {
    route = "apps"
    to    = "LOCAL"
  }
}
