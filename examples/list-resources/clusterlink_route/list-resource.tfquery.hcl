list "clusterlink_route" "all" {
  provider = clusterlink
}
