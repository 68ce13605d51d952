data "clusterlink_links" "all" {}

check "all_links_are_available" {
  assert {
    condition     = !contains(data.clusterlink_links.all.links[*].state, "UNAVAILABLE")
    error_message = "A link does not reach its remote cluster."
  }
}
