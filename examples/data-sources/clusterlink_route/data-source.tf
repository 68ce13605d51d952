data "clusterlink_route" "apps" {
  name = "apps"
}

check "two_gateways_respond" {
  assert {
    condition     = length([for gateway in data.clusterlink_route.apps.gateways : gateway if !gateway.is_silent]) >= 2
    error_message = "Fewer than two gateways serve ${data.clusterlink_route.apps.advertise}."
  }
}
