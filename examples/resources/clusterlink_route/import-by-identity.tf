import {
  to = clusterlink_route.apps
  identity = {
    name = "apps"
  }
}
