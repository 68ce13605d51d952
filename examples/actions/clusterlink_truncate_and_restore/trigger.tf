variable "primary_is_repaired" {
  description = "Set to true after a failover, as soon as the old cluster works again."
  type        = bool
  default     = false
}

resource "terraform_data" "repair" {
  input = var.primary_is_repaired

  lifecycle {
    action_trigger {
      events    = [before_update]
      condition = var.primary_is_repaired
      actions   = [action.clusterlink_truncate_and_restore.all]
    }
  }
}

action "clusterlink_truncate_and_restore" "all" {
  config {
    link      = "home"
    direction = "LOCAL_TO_REMOTE"
    all       = true
  }
}
