action "clusterlink_route_failover" "example" {
  config {
    route = "apps"
  }
}
