data "clusterlink_routes" "all" {}

output "routes_still_to_move" {
  value = [for route in data.clusterlink_routes.all.routes : route.name if route.active == "REMOTE"]
}
