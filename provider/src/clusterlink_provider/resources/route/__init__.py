"""The resource `clusterlink_route`, and the actions `clusterlink_switchover` and `clusterlink_route_failover`."""
