terraform import clusterlink_route.apps apps
