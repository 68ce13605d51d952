variable "drill_is_over" {
  description = "Set to true when the test applications of the drill are stopped."
  type        = bool
  default     = false
}

resource "terraform_data" "drill" {
  input = var.drill_is_over

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.drill_is_over
      actions   = [action.clusterlink_undo_failover.all]
    }
  }
}

action "clusterlink_undo_failover" "all" {
  config {
    link = "from-primary"
  }
}
