output "active" {
  description = "Cluster that the clients use."
  value       = clusterlink_route.apps.active
}

output "broker_ports" {
  description = "Ports by broker id. Forward them to the gateways, besides the port of gateway_address."
  value       = clusterlink_route.apps.broker_ports
}
