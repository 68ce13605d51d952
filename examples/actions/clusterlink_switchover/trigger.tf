variable "drill_cluster" {
  description = "Cluster that the clients use during the drill: LOCAL or REMOTE."
  type        = string
  default     = "REMOTE"
}

resource "terraform_data" "drill" {
  input = var.drill_cluster

  lifecycle {
    action_trigger {
      events  = [before_update]
      actions = [action.clusterlink_switchover.drill]
    }
  }
}

action "clusterlink_switchover" "drill" {
  config {
    route = "apps"
    to    = var.drill_cluster
  }
}
