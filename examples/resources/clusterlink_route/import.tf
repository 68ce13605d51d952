import {
  to = clusterlink_route.apps
  id = "apps"
}
