variable "primary_is_lost" {
  description = "Set to true to move the clients to the local cluster."
  type        = bool
  default     = false
}

resource "terraform_data" "disaster" {
  input = var.primary_is_lost

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.primary_is_lost
      actions   = [action.clusterlink_route_failover.apps]
    }
  }
}

action "clusterlink_route_failover" "apps" {
  config {
    route = "apps"
  }
}
