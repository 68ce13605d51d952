"""The resource `clusterlink_route`, and the action `clusterlink_switchover`."""
