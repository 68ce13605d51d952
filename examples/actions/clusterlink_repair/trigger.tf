variable "stray_producer_is_stopped" {
  description = "Set to true when no other client writes to the mirror topics any more."
  type        = bool
  default     = false
}

resource "terraform_data" "repair" {
  input = var.stray_producer_is_stopped

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.stray_producer_is_stopped
      actions   = [action.clusterlink_repair.all]
    }
  }
}

action "clusterlink_repair" "all" {
  config {
    link        = "from-primary"
    differences = "keep"
  }
}
